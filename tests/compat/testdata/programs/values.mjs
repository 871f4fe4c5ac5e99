// Each value opens as with JSON.parse. Without strict, it is sent as by JSON.stringify.

import assert from 'node:assert/strict';
import { configureValues, Payload } from '@starlingmesh/client';

const text = '[1700000000123456789, 1e999]';
assert.deepEqual(new Payload(Buffer.from(text), 'application/json').value, JSON.parse(text));

configureValues({ strict: false });
const failure = Object.assign(new Error('no file'), { code: 'ENOENT' });
for (const item of [Number.NaN, -Infinity, undefined, Buffer.from('id'), new Date(Number.NaN), failure, 2 ** 60]) {
  assert.equal(Buffer.from(Payload.of({ items: [item] }).data).toString(), JSON.stringify({ items: [item] }));
}
