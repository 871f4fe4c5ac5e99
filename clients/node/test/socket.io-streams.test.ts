/** The order and the gaps of the Socket.IO adapter, with topics that overtake each other, and lose and repeat messages. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type App, Event, StarlingError } from '../src/index.js';
import { encode, pack, unpack } from '../src/socket.io/encoding.js';
import { Streams } from '../src/socket.io/streams.js';
import { Log } from './helpers.js';

/** Servers whose messages wait until the test delivers them. */
class Network {
  readonly queues: { topic: string; received: (event: Event) => void; waiting: Buffer[] }[] = [];
  readonly log = new Log();
  refusal: string | undefined;

  server() {
    const app = {
      node: { messageMax: 100 },
      subscribe: (topic: string, received: () => void) => this.queues.push({ topic, received, waiting: [] }),
      publish: async (topic: string, data: Buffer) => {
        if (this.refusal) throw new StarlingError(this.refusal);
        for (const queue of this.queues) if (queue.topic === topic) queue.waiting.push(data);
      },
    };
    const seen: unknown[] = [];
    const receiver = { receive: (_: string, message: unknown) => seen.push(message), gap: () => seen.push('gap') };
    const streams = new Streams(app as unknown as App, 'topic', receiver, this.log);
    streams.start();
    return { streams, seen };
  }

  /** Delivers the next message of a queue so many times. */
  deliver(index: number, times = 1): void {
    const { topic, received, waiting } = this.queues[index] ?? assert.fail();
    const data = waiting.shift();
    for (let i = 0; data && i < times; i++) received(new Event(topic, data));
  }

  async deliverAll(): Promise<void> {
    do {
      for (const [i, queue] of this.queues.entries()) while (queue.waiting.length) this.deliver(i);
      await nextTurn();
    } while (this.queues.some(queue => queue.waiting.length));
  }
}

for (const lossy of [false, true]) {
  test(lossy ? 'each loss causes a gap, and the order stays' : 'messages arrive once and in order', async () => {
    for (let seed = 1; seed <= 40; seed++) {
      let state = seed;
      const random = (below: number) => {
        state = (state * 48271) % 2147483647;
        return state % below;
      };
      const network = new Network();
      const sender = network.server().streams;
      sender.send(encode('before the others have subscribed'));
      await nextTurn();
      const receivers = [network.server(), network.server()].map(server => ({ ...server, expected: [] as number[] }));
      const send = (number: number, to?: typeof receivers) => {
        const ids = to?.map(receiver => receiver.streams.id);
        sender.send(encode(number), ids);
        for (const receiver of to ?? receivers) receiver.expected.push(number);
      };
      send(2, receivers);
      await network.deliverAll();
      for (let number = 3; number < 100; number++) {
        send(number, random(3) ? receivers.filter(() => random(2)) : undefined);
        if (!random(3)) await nextTurn();
        for (let i = random(4); i > 0; i--) network.deliver(2 + random(4), lossy && !random(8) ? 0 : 1 + random(2));
      }
      send(100); // if this one waits for a lost one, only a probe shows that
      await network.deliverAll();
      for (const { streams } of receivers) streams.tick(new Map());
      await network.deliverAll();

      for (const { seen, expected } of receivers) {
        if (!lossy) assert.deepEqual(seen, expected, `seed ${seed}`);
        const numbers = seen.filter(item => item !== 'gap');
        const kept = expected.filter(number => numbers.includes(number));
        assert.deepEqual([numbers, numbers.at(-1)], [kept, 100], `seed ${seed}`);
        assert.ok(kept.length === expected.length || seen.includes('gap'), `seed ${seed}`);
      }
    }
  });
}

test('a message is published again after a lost connection, and receivers learn of one that was dropped', async () => {
  const network = new Network();
  const [sender, receiver] = [network.server().streams, network.server()];
  network.refusal = 'CONNECTION_LOST';
  sender.send(encode('first'));
  await nextTurn();
  network.refusal = undefined;
  sender.send(encode('second'));
  sender.send({ ...encode('too much'), size: 2 ** 30 });
  await sender.flush();
  await network.deliverAll();
  assert.deepEqual(receiver.seen, ['first', 'second', 'gap']);
  assert.match(network.log.text, /messages are dropped: more than 64 MiB/);

  network.refusal = 'NOT_ALLOWED';
  sender.send(encode('refused'));
  await sender.flush();
  assert.match(network.log.text, /were not sent to other servers: NOT_ALLOWED/);
});

test('data of clients is not taken for binary values, and a path cannot reach a prototype', () => {
  const message = JSON.parse('{"__proto__": {"bytes": null}, "_placeholder": true, "list": [[["x"], 1]]}');
  Object.values<any>(message)[0].bytes = Buffer.from([1]);
  const numbered = { number: 1, previous: 0, after: 0 };
  assert.deepEqual(unpack(pack([{ ...numbered, message: encode(message) }])), [{ ...numbered, message }]);
  const hostile = { json: '{},[[[0,"__proto__","toString"],0]]', binaries: [], size: 0 };
  assert.throws(() => unpack(pack([{ ...numbered, message: hostile }])), /path of a binary value is invalid/);
});
