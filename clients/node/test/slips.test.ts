/** An ordinary slip works, or is named. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { App, AppError, Payload, StarlingError } from '../src/index.js';
import { Mesh } from '../src/testing/index.js';
import { Log, onGap, PATIENCE } from './helpers.js';

// The tests share a sidecar, because they leave nothing in it.
const mesh = await Mesh.start({ nodes: 1 });
after(() => mesh.close());

async function start(options: object = {}): Promise<App> {
  const app = new App('test', { socket: mesh.sockets['node-1'] as string, ...options });
  await app.start();
  return app;
}

test('a string as groups, a number as a tag, empty JSON and an unused Map work in silence', async () => {
  const logger = new Log();
  const tags: any = { shard: 7 };
  await using app = await start({ logger, groups: 'users', tags });
  await app.handle('set', () => new Map());
  await app.handle('empty', () => new Payload(undefined, 'application/json'));

  await app.abcast('set');

  assert.ok(await app.waitForPeers(1, { group: 'users', tags, timeout: PATIENCE }));
  assert.deepEqual((await app.multicall('empty', 1, { group: 'users', tags })).replies, [undefined]);
  assert.equal(logger.text, '');
});

test('what is ignored causes a warning', async () => {
  const logger = new Log();
  await using app: any = await start({ logger });
  for (const [named, slip] of Object.entries({
    'option group;': () => new App('other', { logger, group: 'users' } as object),
    'option groups': () => app.handle('m', onGap, { groups: [] }),
    'option keep': () => app.bucket('b').hold('k', 1, { keep: 1 }),
    'option tags': () => app.abcast('m', 1, { tags: new Map() }),
    'a number': () => app.close(30_000),
  })) {
    await slip();
    assert.match(logger.text, new RegExp(named));
  }
});

test('the details of an error are taken when it is thrown', async () => {
  await using app = await start();
  await app.handle('m', () => {
    const details = [1];
    queueMicrotask(() => details.pop());
    throw new AppError('wrong', '', details);
  });

  assert.deepEqual((await app.call('m', 1, { node: 'node-1' })).error?.details, [1]);
});

test('an aborted loop over changes keeps no memory', async () => {
  await using app = await start();
  const mirror = await app.bucket('b').mirror();
  const abortLoop = async () => {
    const stop = new AbortController();
    const next = mirror.changes({ signal: stop.signal }).next();
    stop.abort();
    await next.catch(() => {});
    return new WeakRef(stop.signal);
  };

  const signal = await abortLoop();
  await nextTurn();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();

  assert.equal(signal.deref(), undefined);
});

test('a canceled leader ends in silence if the stopping sidecar refuses its write', async () => {
  const logger = new Log();
  const stop = new AbortController();
  await using app = await start({ logger });
  const work = async (lost: AbortSignal) => {
    setImmediate(() => stop.abort());
    await once(lost, 'abort');
    throw new StarlingError('SHUTTING_DOWN', 'the sidecar is shutting down');
  };

  await assert.rejects(app.lead('writer', work, { signal: stop.signal }));

  assert.equal(logger.text, '');
});

test('an AppError for a caller that no longer needs it is not logged', async () => {
  const logger = new Log();
  const stop = new AbortController();
  await using app = await start({ logger });
  await app.handle('find', async request => {
    setImmediate(() => stop.abort());
    await once(request.signal, 'abort');
    throw new AppError('not_found', 'no such user');
  });

  await assert.rejects(app.call('find', 1, { node: 'node-1', signal: stop.signal }));
  await app.close();

  assert.equal(logger.text, '');
});
