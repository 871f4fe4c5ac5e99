/** app.cache(). The conformance suite has what all libraries share. */

import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { WorkerCache } from '../src/cache.js';
import type { CacheLease } from '../src/gen/starling/v1/session_pb.js';
import { App, type CacheOptions, Event } from '../src/index.js';
import { Mesh } from '../src/testing/index.js';
import { Agent, Log, onGap, until } from './helpers.js';

const logger = new Log();

/** Returns a cache without a sidecar, with a clock of its own. A value is the number of its load. */
function worker(t: TestContext, options: CacheOptions = {}) {
  let now = 1_000_000;
  t.mock.method(performance, 'now', () => now);
  t.mock.method(Date, 'now', () => now);
  const load = (): number => cache.stats.loads;
  const cache = new App('test', { logger }).cache('prices', load, options) as WorkerCache<number>;
  const renew = (age = 0) => cache.renew({ sureAt: BigInt(now - age), doubt: '' } as CacheLease);
  const wait = (seconds: number, isSure = true) => {
    for (let i = 0; i < seconds; i++) {
      now += 1000;
      if (isSure) renew();
    }
  };
  renew();
  return { cache, renew, wait };
}

for (const [isSure, life] of [
  [true, 300],
  [false, 5],
] as const) {
  test(`an entry lives ${life} seconds ${isSure ? 'with' : 'without'} a lease`, async t => {
    const { cache, wait } = worker(t);
    await cache.get('a');
    wait(life - 1, isSure);
    assert.equal(await cache.get('a'), 1);
    wait(1, isSure);
    assert.equal(await cache.get('a'), 2);
  });
}

test('only a current lease ends a doubt, and only a long doubt flushes', async t => {
  const { cache, renew, wait } = worker(t);
  await cache.get('a');
  wait(3, false);
  wait(10);
  assert.equal(await cache.get('a'), 1);
  wait(10, false);
  renew(8000);
  assert.deepEqual([await cache.get('a'), cache.stats.flushes], [2, 0]);
  renew();
  assert.deepEqual([await cache.get('a'), cache.stats.flushes], [3, 1]);
});

test('a receiver drops a key again after five seconds, and all keys for a message that it cannot read', async t => {
  const many = Array.from({ length: 10_000 }, (_, n) => `${n}`);
  for (const message of [['a'], undefined, 'a', [1], [...many, 'a', 'z']]) {
    const { cache, wait } = worker(t);
    await cache.get('a');
    cache.receive(new Event('', message));
    wait(4);
    assert.deepEqual([await cache.get('a'), await cache.get('a')], [2, 2]);
    wait(1);
    assert.equal(await cache.get('a'), 3);
    wait(100);
    assert.equal(await cache.get('a'), 3);
  }
});

test('the least recently used entry goes first', async t => {
  const { cache } = worker(t, { maxSize: 2 });
  const loads = [];
  for (const key of 'abacab') loads.push(await cache.get(key));
  assert.deepEqual(loads, [1, 2, 1, 3, 1, 4]);
});

test('callers share a load, unless it has failed or an invalidation has overtaken it', async () => {
  const loads: PromiseWithResolvers<string | undefined>[] = [];
  const cache = new App('test', { logger }).cache('prices', () => {
    loads.push(Promise.withResolvers());
    return loads.at(-1)?.promise;
  });
  const failing = [cache.get('a'), cache.get('a')];
  await until(() => loads.length === 1);
  loads[0]?.reject(new Error('no database'));
  for (const caller of failing) await assert.rejects(caller, /no database/);

  const early = cache.get('a');
  cache.invalidate('a');
  const late = cache.get('a');
  await until(() => loads.length === 3);
  loads[2]?.resolve(undefined);
  loads[1]?.resolve('old');
  assert.deepEqual([await early, await late, await cache.get('a'), loads.length], ['old', undefined, undefined, 3]);
});

test('bad arguments are refused', () => {
  const app = new App('test', { logger });
  const cache = app.cache('prices', String);
  assert.throws(() => cache.get(42 as never), /must be a string, not a number/);
  assert.throws(() => cache.invalidate(null as never), /must be a string/);
  assert.throws(() => app.cache('prices', String), /already has the cache prices/);
  assert.throws(() => app.cache('other', String, { ttl: '5' as never }), /positive ttl/);
});

test('invalidations wait for the start, and close() sends one clear for too many', async () => {
  await using mesh = await Mesh.start({ nodes: 1 });
  const options = { socket: mesh.sockets['node-1'] as string, logger };
  await using reader = new App('reader', options);
  const messages: unknown[] = [];
  await reader.subscribe('starling-cache.prices', event => messages.push(event.value?.[0]), { onGap });
  await reader.start();
  const writer = new App('writer', options);
  const cache = writer.cache('prices', String);
  cache.invalidate('early');
  await writer.start();
  await until(() => messages.includes('early'));
  for (let n = 0; n < 25_000; n++) cache.invalidate(`${n}`);
  await writer.close({ timeout: 60_000 });
  await until(() => messages.includes(undefined));
});

test('an invalidation is sent again until a sidecar accepts it', async t => {
  await using agent = await Agent.start();
  await using writer = agent.app();
  const cache = writer.cache('prices', String) as WorkerCache<string>;
  const messages: unknown[] = [];
  t.mock.method(cache, 'receive', (event: Event) => messages.push(event.value?.[0]));
  await writer.start();
  agent.signal('SIGSTOP');
  cache.invalidate('apple');
  await setImmediate(); // it is in the socket then
  await agent.kill();
  await agent.start();
  await until(() => messages.includes('apple'));
});

test('an app that starts again has no old entries', async () => {
  await using mesh = await Mesh.start({ nodes: 1 });
  const app = new App('test', { socket: mesh.sockets['node-1'] as string, logger });
  let loads = 0;
  const cache = app.cache('prices', () => ++loads);
  for (const run of [1, 2]) {
    await app.start();
    assert.deepEqual([await cache.get('a'), await cache.get('a')], [run, run]);
    await app.close();
  }
});
