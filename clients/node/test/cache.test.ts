/** app.cache(). The conformance suite has what all libraries share. */

import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { flushCaches, type WorkerCache } from '../src/cache.js';
import type { CacheLease } from '../src/gen/starling/v1/session_pb.js';
import { App, type CacheOptions, Event, StarlingError } from '../src/index.js';
import { Server, Subscription } from '../src/server.js';
import type { Leaseholder } from '../src/session.js';
import { Mesh } from '../src/testing/index.js';
import { Agent, Log, onGap, PATIENCE, until } from './helpers.js';

const logger = new Log();

/** Returns a cache without a sidecar, with a clock of its own. A value is the number of its load. */
function worker(t: TestContext, options: CacheOptions = {}) {
  let now = 1_000_000;
  t.mock.reset(); // or the end of the test would restore the clock of an earlier worker
  t.mock.method(performance, 'now', () => now);
  t.mock.method(Date, 'now', () => now);
  const log = new Log();
  const app = new App('test', { logger: log });
  const load = (): number => cache.stats.loads;
  const cache = app.cache('prices', load, options) as WorkerCache<number>;
  const renew = (age = 0) => cache.renew({ sureAt: BigInt(now - age), doubt: '' } as CacheLease);
  const wait = (seconds: number, isSure = true) => {
    for (let i = 0; i < seconds; i++) {
      now += 1000;
      if (isSure) renew();
    }
  };
  renew();
  return { cache, renew, wait, log };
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
  for (const message of [['a'], undefined, 'a', [1], ['z', 'a']]) {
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

test('other keys shorten a life only beyond a limit that is logged', async t => {
  for (const [rate, loads] of [
    [21_000, 1],
    [26_000, 2],
  ] as const) {
    const { cache, wait, log } = worker(t);
    const { now } = performance;
    for (let second = 0; second < 6; second++) {
      const time = now();
      performance.now = () => time; // a mock records each call
      const keys = Array.from({ length: rate }, (_, n) => `${second}-${n}`);
      cache.receive(new Event('', keys));
      performance.now = now;
      wait(1);
    }
    await cache.get('unchanged');
    wait(10);
    assert.equal(await cache.get('unchanged'), loads);
    assert.equal(log.text.split('more than 25,000 keys a second').length, loads);
  }
});

test('a clock that is set back does not prolong a lease', async t => {
  const { cache, renew, wait } = worker(t);
  await cache.get('a');
  for (let i = 0; i < 5; i++) {
    wait(1, false);
    renew(-3_600_000);
  }
  assert.equal(await cache.get('a'), 2);
});

test('a lease waits for the invalidations before it', async () => {
  const server = new Server(logger);
  const order: string[] = [];
  const onGap = () => setImmediate().then(() => order.push('flush'));
  server.subscriptions.set('t', new Subscription('t', () => {}, onGap, 'skip'));
  const renew: Leaseholder['renew'] = (_, inTurn) => inTurn(() => order.push('lease'));
  server.caches.set('t', { renew } as Leaseholder);
  server.renew({ topic: 't' } as CacheLease);
  server.event('t', undefined);
  server.renew({ topic: 't' } as CacheLease);
  await until(() => order.length === 3);
  assert.deepEqual(order, ['lease', 'flush', 'lease']);
});

test('an integer means its decimal string, and a call can bring its function', async () => {
  const cache = new App('test', { logger }).cache<string[]>('prices');
  assert.throws(() => cache.get('a'), /call get\(key, load\)/);
  const value = await cache.get(42, key => [key]);
  assert.deepEqual(value, ['42']);
  for (const key of ['42', 42, 42n]) assert.equal(await cache.get(key, () => []), value);
  cache.invalidate(42);
  assert.deepEqual(await cache.get('42', () => []), []);
});

test('loads in a circle fail, and others can share a load', async () => {
  const needs: Record<string, string> = { own: 'own', a: 'b', b: 'a', left: 'base', right: 'base' };
  const load = async (key: string): Promise<string> => {
    await setImmediate();
    return needs[key] ? cache.get(needs[key]) : key;
  };
  const cache = new App('test', { logger }).cache('prices', load);
  const results = await Promise.all(Object.keys(needs).map(key => cache.get(key).catch(error => error.message)));
  assert.deepEqual(results, [...Array(3).fill('a load of the cache asks for its own key'), 'base', 'base']);
});

test('a flush repeats refused invalidations until its timeout', async () => {
  let refusals = 2;
  const sendAll = async () => (refusals-- > 0 ? new StarlingError('OVERLOADED', 'no memory') : undefined);
  const flush = (timeout: number) => flushCaches([{ sendAll } as Leaseholder], async () => {}, { timeout });
  await assert.rejects(flush(0), { code: 'OVERLOADED', message: 'invalidations still wait: no memory' });
  await flush(PATIENCE);
  assert.equal(refusals, -1);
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
  for (const key of [true, null, 1.5, 2 ** 53, Number.NaN] as never[]) {
    assert.throws(() => cache.get(key), /must be a string or a safe integer, not/);
    assert.throws(() => cache.invalidate(key), /must be a string or a safe integer, not/);
  }
  assert.throws(() => app.cache('other', { ttl: 5 } as never), /must be a function/);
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
  for (let n = 0; n < 36_000; n++) cache.invalidate(`${n}`);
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
