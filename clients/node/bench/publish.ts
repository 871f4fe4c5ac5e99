/**
 * The application of the workload "node" of `make bench`. Its arguments are `starling SOCKET` or `nats HOST:PORT`.
 *
 * For each line `publish TOPIC RUN SIZE MILLISECONDS`, it publishes for that time, and prints how many messages it has sent.
 */

import { createInterface } from 'node:readline';
import { connect } from '@nats-io/transport-node';
import { App } from '../src/index.js';

/** How many messages are sent between two looks at the clock. */
const STEP = 100;

interface Publisher {
  step(topic: string, data: Buffer): Promise<void>;
  flush(): Promise<void>;
  close(): Promise<void>;
}

async function starling(socket: string): Promise<Publisher> {
  const app = new App('bench', { socket });
  await app.start();
  return {
    async step(topic, data) {
      for (let i = 0; i < STEP; i++) await app.publish(topic, data, { noWait: true });
    },
    flush: () => app.flush(),
    close: () => app.close(),
  };
}

/** nats.js has no backpressure. Without a flush now and then, it would only fill its buffer. */
async function nats(servers: string): Promise<Publisher> {
  const connection = await connect({ servers });
  let unflushed = 0;
  return {
    async step(topic, data) {
      for (let i = 0; i < STEP; i++) connection.publish(topic, data);
      unflushed += STEP * (topic.length + data.length);
      if (unflushed < 1 << 20) return;
      unflushed = 0;
      await connection.flush();
    },
    flush: () => connection.flush(),
    close: () => connection.close(),
  };
}

const [system, address = ''] = process.argv.slice(2);
const publisher = await (system === 'nats' ? nats : starling)(address);
for await (const line of createInterface({ input: process.stdin })) {
  const [, topic = '', run, size, milliseconds] = line.split(' ');
  const data = Buffer.alloc(Number(size), Number(run));
  let count = 0;
  for (const end = performance.now() + Number(milliseconds); !count || performance.now() < end; count += STEP) {
    await publisher.step(topic, data);
  }
  await publisher.flush();
  console.log(JSON.stringify({ count }));
}
await publisher.close();
