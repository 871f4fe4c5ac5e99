/** handle, subscribe and unsubscribe, with real sidecars. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Agent, Log, onGap, PATIENCE, until } from './helpers.js';

const node = 'node-1';

test('a subscription and a handler are in effect when their promises resolve', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  await using other = await agent.started();
  const verdict = async (topic: string) => (await other.publish(topic, 1, { confirm: 'handler' }))[0]?.verdict;
  for (let i = 0; i < 30; i++) {
    await app.subscribe(`t${i}`, () => new Set(), { onGap });
    assert.equal(await verdict(`t${i}`), 'delivered');
    await app.unsubscribe(`t${i}`);
    assert.equal(await verdict(`t${i}`), 'no_handler');
    await app.handle(`m${i}`, () => i);
    assert.equal((await other.call(`m${i}`, 1, { node })).value, i);
  }
});

test('a refusal affects nothing else, also not a reconnection', async () => {
  await using agent = await Agent.start();
  const logger = new Log();
  await using app = await agent.started({ logger });
  const received: unknown[] = [];
  void app.subscribe('/ignored', onGap, { onGap }); // an unhandled rejection would fail the test
  const changes = Promise.allSettled([
    app.handle('starling.mine', onGap),
    app.handle('m', () => 'here'),
    app.handle('grouped', onGap, { group: '/g' }),
    app.subscribe('x'.repeat(8 << 20), onGap, { onGap }),
    app.subscribe('t', event => received.push(event.value), { onGap: () => received.push('gap') }),
  ]);
  await app.publish('t', 1, { confirm: 'handler' }); // it waits for the changes before it
  assert.deepEqual(
    (await changes).map(change => change.status === 'rejected'),
    [true, false, true, true, false],
  );
  assert.match(logger.text, /the sidecar refused the topic \/ignored: .*must not begin with/);
  await app.handle('grouped', () => 'too');
  await agent.kill();
  await agent.start();
  await until(() => received.length === 2);
  await app.publish('t', 2, { confirm: 'handler' });
  assert.deepEqual(received, [1, 'gap', 2]);
  assert.equal((await app.call('m', 1, { node })).value, 'here');
  assert.equal((await app.call('grouped', 1, { node })).value, 'too');
});

test('a refusal before the start fails the start', async () => {
  await using agent = await Agent.start();
  await using app = agent.app();
  await app.subscribe('/t', onGap, { onGap });
  await assert.rejects(app.start(), { code: 'BAD_REQUEST' });
  await app.unsubscribe('/t');
  await app.start();
});

test('a method that is refused after a reconnection is tried again, and the rest works', async () => {
  await using agent = await Agent.start();
  const logger = new Log();
  await using app = await agent.started({ logger });
  await Promise.all([app.handle('open', () => 1), app.handle('secret', () => 2)]);
  await agent.kill();
  await agent.start({ rules: [{ name: 'secret', serve_uids: [4_000_000] }] });
  assert.equal((await app.call('open', 1, { node, timeout: PATIENCE, retry: 'if_not_executed' })).value, 1);
  assert.match(logger.text, /refused the method secret/);
  await agent.kill();
  await agent.start();
  await until(() => logger.text.split('connected to the sidecar again').length === 3);
  assert.equal((await app.call('secret', 1, { node })).value, 2);
});

test('a change without a sidecar takes effect later', async () => {
  await using agent = await Agent.start();
  const logger = new Log();
  await using app = await agent.started({ logger });
  await agent.kill();
  await until(() => logger.text);
  await assert.rejects(
    app.handle('m', () => 1, { timeout: 10 }),
    { code: 'NO_SIDECAR' },
  );
  await Promise.all([app.subscribe('t', onGap, { onGap, timeout: Infinity }), agent.start()]);
  assert.equal((await app.call('m', 1, { node })).value, 1);
});

test('a write waits for the sidecar only until its timeout', async t => {
  await using agent = await Agent.start();
  const logger = new Log();
  await using app = await agent.started({ logger });
  await agent.kill();
  await until(() => logger.text);
  const bucket = app.bucket('limits');
  const options = { timeout: 1 };
  const writes = [bucket.put('ada', 1, options), bucket.add('ada', 1, options), bucket.delete('ada', options)];
  const failures = Promise.all(writes.map(write => assert.rejects(write, { code: 'NO_SIDECAR', executed: 'no' })));
  // Timers fire in the order of their times, however slow the machine is.
  const later = setTimeout(2500, 'still waiting', { signal: t.signal, ref: false }).catch(() => '');
  assert.notEqual(await Promise.race([failures, later]), 'still waiting');
});

test('after unsubscribe, waiting messages reach neither the old nor a new subscription', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  const received: unknown[] = [];
  await app.subscribe('t', event => new Promise(() => received.push(event.value)), { onGap });
  await app.subscribe('end', onGap, { onGap });
  for (const value of [1, 2]) await app.publish('t', value);
  await app.publish('end', 0, { confirm: 'handler' });
  await app.unsubscribe('t');
  await app.subscribe('t', event => received.push(event.value), { onGap });
  await app.publish('t', 3, { confirm: 'handler' });
  assert.deepEqual(received, [1, 3]);
});
