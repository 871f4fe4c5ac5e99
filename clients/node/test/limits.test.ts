/** Memory and backpressure, with a real sidecar. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Agent, onGap, PATIENCE, until, wait } from './helpers.js';

const node = 'node-1';
const numbers = (length: number) => Array.from({ length }, (_, i) => i);

for (const [count, api] of [
  [5000, {}],
  [300, { app_calls_max: 3 }],
  [300, { casts_per_second: 200 }],
] as const) {
  test(`a publisher that does not wait loses nothing and keeps its order, with the limits ${JSON.stringify(api)}`, async () => {
    await using agent = await Agent.start(api);
    await using subscriber = await agent.started();
    const received: number[] = [];
    await subscriber.subscribe('t', event => received.push(event.value.readUInt32BE()), { onGap });
    const publisher = await agent.started();
    const reused = Buffer.alloc(4);
    const published = numbers(count).map(i => {
      reused.writeUInt32BE(i);
      return publisher.publish('t', reused);
    });
    await Promise.all([...published, publisher.close({ timeout: PATIENCE })]);
    await until(() => received.length >= count);
    assert.deepEqual(received, numbers(count));
  });
}

test('calls wait while other processes use the limit of the node', async () => {
  await using agent = await Agent.start({ calls_max: 8 });
  await using app = await agent.started();
  await using other = await agent.started();
  await other.handle('slow', wait);
  const stop = new AbortController();
  const options = { node, timeout: PATIENCE };
  const slow = Promise.allSettled(numbers(20).map(() => other.call('slow', 1, { ...options, signal: stop.signal })));
  await other.status();
  await assert.rejects(app.call('starling.ping', 1, { node, timeout: 3000 }), {
    code: 'TOO_MANY_CALLS',
    executed: 'no',
  });
  const calls = numbers(40).map(i => app.call('starling.ping', i, options));
  const messages = numbers(100).map(i => app.publish('t', i, { timeout: PATIENCE }));
  stop.abort();
  await Promise.all([slow, ...messages]);
  assert.deepEqual(
    (await Promise.all(calls)).map(result => result.value),
    numbers(40),
  );
});

/** A program that can measure its memory. */
const MEASURING = `
  const app = new App();
  await app.start();
  const onGap = () => {};
  const used = () => { gc(); gc(); const { heapUsed, arrayBuffers } = process.memoryUsage(); return heapUsed + arrayBuffers; };`;

test('a stuck subscription needs bounded memory, gets a gap, and does not stop other topics', async () => {
  await using agent = await Agent.start();
  // The sidecar does not count metadata, as it does not count the objects of a tiny message. These are faster to send.
  using program = await agent.run(
    `${MEASURING}
    let release, last, messages = 0;
    const stuck = new Promise(resolve => { release = resolve; });
    await app.subscribe('stuck', () => { messages++; return stuck; }, { onGap: () => last(), whenSlow: 'skip' });
    await app.subscribe('other', onGap, { onGap });
    const metadata = Object.fromEntries(Array.from({ length: 30 }, (_, i) => [i, 'x'.repeat(1000)]));
    const before = used();
    for (let i = 0; i < 2500; i++) await app.publish('stuck', undefined, { metadata });
    const [{ verdict }] = await app.publish('other', 1, { confirm: 'handler' });
    const grown = used() - before;
    await new Promise(resolve => { last = resolve; release(); });
    console.log(JSON.stringify({ grown, verdict, messages }));
    await app.close();`,
    '--expose-gc',
  );
  await program.ended;
  const { grown, verdict, messages } = JSON.parse(program.output);
  assert.ok(grown < 48 << 20 && verdict === 'delivered' && messages > 100, program.output);
});

test('a subscription that hangs does not keep the credit of the others', async () => {
  await using agent = await Agent.start({ event_bytes: 65536 });
  await using app = await agent.started();
  let release = () => {};
  const stuck = new Promise<void>(resolve => {
    release = resolve;
  });
  await app.subscribe('stuck', () => stuck, { onGap });
  await app.subscribe('other', () => {}, { onGap });
  // The second one waits in the sidecar for credit.
  for (const _ of numbers(2)) await app.publish('stuck', Buffer.alloc(33_000), { timeout: PATIENCE });
  const results = await app.publish('other', 1, { confirm: 'handler', timeout: PATIENCE });
  release();
  assert.equal(results[0]?.verdict, 'delivered');
});

test('a tiny message that waits needs little memory', async () => {
  await using agent = await Agent.start();
  using program = await agent.run(
    `${MEASURING}
    await app.subscribe('stuck', () => new Promise(() => {}), { onGap });
    await app.subscribe('other', onGap, { onGap });
    const burst = async count => {
      await Promise.all(Array.from({ length: count }, () => app.publish('stuck', '12345678')));
      await app.publish('other', 1, { confirm: 'handler' });
      return used();
    };
    const before = await burst(5000);
    console.log(((await burst(5000)) - before) / 5000);
    process.exit(0);`,
    '--expose-gc',
  );
  await program.ended;
  assert.ok(Number.parseFloat(program.output) < 350, `bytes per message: ${program.output}`);
});

test('nothing remains of topics that were left', async () => {
  await using agent = await Agent.start();
  using program = await agent.run(
    `${MEASURING}
    const visit = async topic => {
      await app.subscribe(topic, onGap, { onGap });
      await app.publish(topic, 1, { confirm: 'handler' });
      await app.unsubscribe(topic);
    };
    const round = r => Promise.all(Array.from({ length: 100 }, (_, i) => visit(String(r * 100 + i).padEnd(250, 'ā').slice(0, 120))));
    for (let r = 0; r < 20; r++) await round(r);
    const before = used();
    for (let r = 20; r < 60; r++) await round(r);
    console.log((used() - before) / 4000);
    await app.close();`,
    '--expose-gc',
  );
  await program.ended;
  assert.ok(Number(program.output) < 200, `bytes for each topic: ${program.output}`);
});

test('a change of a mirror does not visit the other keys', async t => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  const bucket = app.bucket('b');
  await Promise.all(numbers(1000).map(i => bucket.put(`key-${i}`, i)));
  const mirror = await bucket.mirror();
  await until(() => mirror.size === 1000);
  const changes = mirror.changes();
  for (const _ of numbers(1000)) await changes.next();
  const spies = (['keys', 'values', 'entries', 'forEach', 'set', 'delete', Symbol.iterator] as const).map(name =>
    t.mock.method(mirror as any, name as string),
  );
  await bucket.put('key-7', 'new');
  assert.equal((await changes.next()).value, 'key-7');
  assert.equal(spies.flatMap(spy => spy.mock.calls).length, 1);
});
