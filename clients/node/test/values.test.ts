/** A value arrives exactly, or causes a warning or an error. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { afterEach, test } from 'node:test';
import { App, AppError, configureValues, Payload } from '../src/index.js';
import { settings } from '../src/values.js';
import { Agent } from './helpers.js';

const node = 'node-1';
const json = (text: string) => new Payload(Buffer.from(text), 'application/json').value;

const defaults = { ...settings };
afterEach(() => Object.assign(settings, defaults));

test('without strict, a value that JSON changes is encoded as by JSON.stringify, with one warning', () => {
  configureValues({ strict: false });
  const warnings: string[] = [];
  new App('test', { logger: { warn: text => warnings.push(text), error: assert.fail } });
  const error = Object.assign(new Error('x'), { code: 'ENOENT' });
  const items = [Number.NaN, -Infinity, Buffer.of(1), new Date(Number.NaN), undefined, () => {}, Symbol(), error];
  for (const value of [...items.map(item => [item]), { a: Symbol() }]) {
    for (const _ of [1, 2]) assert.equal(Buffer.from(Payload.of(value).data).toString(), JSON.stringify(value));
    assert.match(warnings.splice(0).join('\n'), /^starling: JSON cannot encode the value(\[0\]|\.a) exactly: .*$/);
  }
  const others = [new Uint16Array(2), new Uint8Array(0), new Array(2), Object.assign(/x/, { a: 1 })];
  assert.equal(Buffer.from(Payload.of(others).data).toString(), JSON.stringify(others));
  assert.deepEqual(json('[1e999]'), [Infinity]);
  assert.equal(new Payload(Buffer.of(0xff), 'text/plain').value, '\ufffd');
  assert.equal(warnings.length, 2);
});

test('even without strict, a value that would lose all its content is an error', () => {
  configureValues({ strict: false });
  for (const value of [new Set([1]), new Map([[1, 2]]), /x/, new Error('x'), Promise.resolve(), new Set().values()]) {
    assert.throws(() => Payload.of({ a: value }), /cannot encode the value\.a: the content/);
  }
  assert.throws(() => Payload.of(() => {}), TypeError);
});

test('large integers can be numbers', () => {
  configureValues({ largeIntegers: 'number' });
  assert.deepEqual(json('[1798318000123456789]'), JSON.parse('[1798318000123456789]'));
  assert.equal(Buffer.from(Payload.of([2 ** 60]).data).toString(), JSON.stringify([2 ** 60]));
  configureValues({ strict: true });
  assert.equal(Payload.of(2 ** 60).value, 2 ** 60);
  assert.throws(() => json('[1798318000123456789]'), RangeError);
  assert.throws(() => configureValues({ largeIntegers: 'float' as 'number' }), /must be bigint or number/);

  const program = `import { Payload } from '${new URL('../src/index.js', import.meta.url)}';
    console.log(typeof Payload.of(2n ** 60n).value)`;
  const env = { ...process.env, STARLING_LARGE_INTEGERS: 'number' };
  assert.equal(String(execFileSync(process.execPath, ['--input-type=module', '-e', program], { env })), 'number\n');
});

test('values arrive exactly', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  await app.handle('echo', request => request.value);
  const large = [2n ** 53n, -(2n ** 53n) - 1n, 10n ** 400n, 2 ** 53, 2 ** 60, 1e21, 1e308, 2 ** 53 - 1];
  const texts = ['half \ud83d', '"9007199254740993" \\', '9007199254740993'];
  for (const value of [...large, ...texts, -0, 0.1 + 0.2, 1e-300, JSON.parse('{"__proto__": [-0]}')]) {
    for (const sent of [value, { id: [value, ...texts] }]) {
      assert.deepEqual((await app.call('echo', sent, { node })).value, sent);
    }
  }
});

test('integers of other languages are read exactly', () => {
  assert.deepEqual(json('{"id": 9007199254740993, "x": 1.5e3, "9007199254740993": 1}'), {
    id: 9007199254740993n,
    x: 1500,
    '9007199254740993': 1,
  });
  assert.throws(() => json('{9007199254740993: 1}'), SyntaxError);
});

test('a stored value opens, unless the application asks for strict', () => {
  const text = () => new Payload(Buffer.of(0xff), 'text/plain').value;
  assert.deepEqual([json('[1e999]'), text()], [[Infinity], '\ufffd']);
  configureValues({ strict: true });
  assert.throws(() => json('[1e999]'), RangeError);
  assert.throws(text, TypeError);
});

test('keys and names with half of a surrogate pair are refused', async () => {
  await using agent = await Agent.start();
  const bad = 'half \ud83d';
  await using app = await agent.started();
  const bucket = app.bucket('b');
  await app.publish('t', 1, { metadata: { k: 'valid' } });
  for (const request of [
    () => bucket.put(bad),
    () => bucket.hold(bad),
    () => bucket.hold(bad, 1, { required: false }),
    () => bucket.add(bad),
    () => bucket.delete(bad),
    () => bucket.entries({ prefix: bad }),
    () => app.bucket(bad).put('k'),
    () => app.bucket(bad).mirror(),
    () => app.conflicts(bad),
    () => app.lead(bad, () => {}),
    () => app.owner(bad),
    () => app.handle(bad, () => {}),
    () => app.handle('m', () => {}, { group: bad }),
    () => app.subscribe(bad, () => {}, { onGap: () => {} }),
    () => app.call(bad, 1, { node }),
    () => app.multicall('m', 1, { tags: { [bad]: 'v' } }),
    () => app.cast('m', 1, { key: bad, noWait: true }),
    () => app.publish(bad, 1, { noWait: true }),
    () => app.publish(bad, 1, { confirm: 'node' }),
    () => app.publish('t', 1, { metadata: { k: bad }, noWait: true }),
  ]) {
    await assert.rejects(request, { code: 'BAD_REQUEST', executed: 'no' }, String(request));
  }
  await bucket.put('whole \u{1f600}');
  assert.equal((await bucket.entries()).length, 1);
});

test('by default, a value that JSON would change is an error that names its place', () => {
  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);
  const objects = [new Set([1]), new Map(), new WeakMap(), /x/, new Error(), new Date(Number.NaN), Promise.resolve()];
  for (const value of [Number.NaN, Infinity, 1n, Symbol(), () => {}, cycle, ...objects]) {
    assert.throws(() => Payload.of(value), TypeError);
    assert.throws(() => Payload.of({ a: [0, value] }), /cannot encode the value\.a\[1\]/);
  }
  for (const value of [Buffer.of(1), new Uint16Array(1), new ArrayBuffer(1), undefined, { toJSON: () => new Set() }]) {
    assert.throws(() => Payload.of([value]), /cannot encode the value\[0\]/);
  }
});

test('classes, toJSON and optional properties work as in JSON.stringify', () => {
  class Price {
    cents = 45;
    format = () => '';
    *[Symbol.iterator]() {
      yield this.cents;
    }
  }
  const value = {
    price: new Price(),
    at: new Date(0),
    url: new URL('http://localhost/'),
    none: undefined,
    n: Object(1),
  };
  assert.equal(Buffer.from(Payload.of(value).data).toString(), JSON.stringify(value));
});

test('whatever a handler throws, its caller gets a result and the connection stays', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started({ handlers: 1 });
  const huge = 'x'.repeat(8 << 20);
  const thrown = [
    Object.create(null),
    null,
    new AppError('a', huge),
    new AppError('b', '', huge),
    new AppError(404 as any),
  ];
  await app.handle('fail', request => Promise.reject(thrown[request.value]));
  const codes = [];
  for (const i of thrown.keys()) codes.push((await app.call('fail', i, { node })).error?.code);
  assert.deepEqual(codes, ['error', 'error', 'a', 'reply_too_large', '404']);
});

test('counters are exact', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  const bytes = app.bucket('bytes');
  Object.assign(settings, defaults);
  await assert.rejects(bytes.add('rounded', 2 ** 53), RangeError);
  configureValues({ strict: false });
  assert.equal(await bytes.add('rounded', 2 ** 53), 2 ** 53);
  Object.assign(settings, defaults);
  assert.equal(await bytes.add('rounded', 2), 2 ** 53 + 2); // an error would invite the caller to add again
  configureValues({ strict: true });
  assert.equal(await bytes.add('sent', 2n ** 53n), 2n ** 53n);
  await assert.rejects(bytes.add('sent'), { code: 'SUM_TOO_LARGE', executed: 'yes', message: /9007199254740993/ });
  await assert.rejects(bytes.add('sent', 2 ** 53), RangeError);
  await assert.rejects(bytes.add('sent', 2n ** 63n), RangeError);
  assert.equal((await bytes.mirror()).value('sent'), 2n ** 53n + 1n);
});
