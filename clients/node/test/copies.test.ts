/** `import` and `require` load two copies of the library, as a bundler can. */

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import * as first from '../src/index.js';
import { Mesh } from '../src/testing/index.js';
import { Log } from './helpers.js';

const second: typeof first = createRequire(import.meta.url)('../cjs/index.js');

test('errors and payloads of another copy keep their meaning', async () => {
  assert.notEqual(first.App, second.App);
  await using cluster = await Mesh.start({ nodes: 1 });
  await using app = new first.App('test', { socket: cluster.sockets['node-1'] as string, logger: new Log() });
  await app.handle('fail', () => Promise.reject(new second.AppError('not_found', 'no user', { id: 7 })));
  await app.handle('page', () => new second.Payload(Buffer.from('<p>'), 'text/html'));
  await app.start();
  const { error } = await app.call('fail', undefined, { node: 'node-1' });
  assert.deepEqual([error?.code, error?.details], ['not_found', { id: 7 }]);
  assert.ok(error instanceof second.AppError && error instanceof second.StarlingError);
  const { payload } = await app.call('page', undefined, { node: 'node-1' });
  assert.deepEqual([payload.value, payload.contentType], ['<p>', 'text/html']);
});

test('instanceof still tells the classes apart', () => {
  class NotFound extends first.AppError {}
  const values: unknown[] = [new NotFound('a'), new second.AppError('a'), new second.StarlingError('a'), {}, null, 'a'];
  const count = (type: any) => values.filter(value => value instanceof type).length;
  assert.deepEqual([NotFound, first.AppError, first.StarlingError, first.IncompleteError].map(count), [1, 2, 3, 0]);
});

test('configureValues applies to all copies', t => {
  t.after(() => second.configureValues({ strict: true }));
  second.configureValues({ strict: false });
  assert.equal(first.Payload.of(Number.NaN).value, null);
});
