/**
 * The application of the workloads in Node of `make bench`. Its arguments are `starling SOCKET LIBRARY` or `nats URL`.
 *
 * It obeys the orders subscribe, publish, traced and await, which bench/load/load.go describes.
 */

import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, headers } from '@nats-io/transport-node';

/** How many messages are sent between two looks at the clock. */
const STEP = 100;
/** After this many milliseconds without a message, the missing ones are lost. */
const QUIET = 5000;

interface System {
  subscribe(topic: string): Promise<void>;
  publish(topics: string[], data: Buffer, traced: boolean): Promise<void>;
  flush(): Promise<void>;
  close(): Promise<void>;
}

let traces = 1e15;

function header(): string {
  return `00-0af7651916cd43dd${traces++}-b7ad6b7169203331-00`;
}

/** The number of messages by their first byte, which is the run. */
const arrived = new Array<number>(256).fill(0);
let lastArrival = 0;

function count(data: Uint8Array): void {
  const run = data[0] ?? 0;
  arrived[run] = (arrived[run] ?? 0) + 1;
  lastArrival = Date.now();
}

async function starling(socket: string, library: string): Promise<System> {
  const { App }: typeof import('../src/index.js') = await import(library);
  const app = new App('bench', { socket });
  await app.start();
  return {
    subscribe: topic => app.subscribe<Uint8Array>(topic, event => count(event.value), { onGap: () => {} }),
    async publish(topics, data, traced) {
      for (const topic of topics) {
        const options = traced ? { noWait: true, metadata: { traceparent: header() } } : { noWait: true };
        await app.publish(topic, data, options);
      }
    },
    flush: () => app.flush(),
    close: () => app.close(),
  };
}

/** nats.js has no backpressure. Without a flush now and then, it would only fill its buffer. */
async function nats(servers: string): Promise<System> {
  const connection = await connect({ servers, tls: { rejectUnauthorized: true } });
  let unflushed = 0;
  return {
    async subscribe(topic) {
      connection.subscribe(topic, { callback: (_, message) => count(message.data) });
    },
    async publish(topics, data, traced) {
      for (const topic of topics) {
        const options = traced ? { headers: headers() } : undefined;
        options?.headers.set('traceparent', header());
        connection.publish(topic, data, options);
        unflushed += topic.length + data.length;
      }
      if (unflushed < 1 << 20) return;
      unflushed = 0;
      await connection.flush();
    },
    flush: () => connection.flush(),
    close: () => connection.close(),
  };
}

async function burst(system: System, topics: string[], data: Buffer, during: number, traced: boolean): Promise<object> {
  const step = Array.from({ length: Math.ceil(STEP / topics.length) }, () => topics).flat();
  let sent = 0;
  for (const end = performance.now() + during; !sent || performance.now() < end; sent += step.length) {
    await system.publish(step, data, traced);
  }
  await system.flush();
  return { count: sent };
}

async function awaitRun(run: number, wanted: number): Promise<object> {
  const began = Date.now();
  while ((arrived[run] ?? 0) < wanted && Date.now() - Math.max(began, lastArrival) < QUIET) await sleep(20);
  const result = { count: arrived[run], last: lastArrival * 1e6 };
  arrived[run] = 0;
  return result;
}

async function obey(system: System, [order, first = '', second, size, during]: string[]): Promise<object> {
  switch (order) {
    case 'subscribe':
      for (const topic of first.split(',')) await system.subscribe(topic);
      await system.flush();
      return {};
    case 'publish':
    case 'traced': {
      const data = Buffer.alloc(Number(size), Number(second));
      return burst(system, first.split(','), data, Number(during), order === 'traced');
    }
    case 'await':
      return awaitRun(Number(first), Number(second));
  }
  throw new Error(`unknown order: ${order}`);
}

const [name, address = '', library = ''] = process.argv.slice(2);
const system = await (name === 'nats' ? nats(address) : starling(address, library));
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await obey(system, line.split(' '))));
}
await system.close();
