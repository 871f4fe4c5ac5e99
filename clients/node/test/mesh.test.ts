/** What only Mesh has. The conformance suite compares the rest with real sidecars. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App } from '../src/index.js';
import { Mesh } from '../src/testing/index.js';
import { onGap } from './helpers.js';

test('a zone selects its nodes', async () => {
  await using mesh = await Mesh.start({ nodes: 3, zones: { 'node-1': 'a', 'node-3': 'a' } });
  await using app = new App('test', { socket: mesh.sockets['node-2'] as string });
  await app.start();
  const results = await app.multicall('starling.ping', undefined, { zone: 'a' });
  assert.deepEqual(
    results.map(result => result.node),
    ['node-1', 'node-3'],
  );
  assert.deepEqual(
    (await app.members()).map(member => member.zone),
    ['a', '', 'a'],
  );
  await assert.rejects(Mesh.start({ zones: { 'node-4': 'a' } }), /node-4/);
});

test('an option that is not imitated logs one warning', async t => {
  const warn = t.mock.method(console, 'warn', () => {});
  await using mesh = await Mesh.start({ nodes: 1 });
  await using app = new App('test', { socket: mesh.sockets['node-1'] as string });
  await app.start();
  for (let i = 0; i < 2; i++) await app.multicall('starling.ping', undefined, { require: 'serving', workload: 'a' });
  await app.subscribe('t', onGap, { onGap, patience: 30_000 });
  assert.deepEqual(
    warn.mock.calls.map(call => call.arguments[0].match(/option (\w+)/)[1]),
    ['workload', 'patience'],
  );
});

test('require: serving excuses only a node that has never had an application', async () => {
  await using mesh = await Mesh.start({ nodes: 2 });
  await using app = new App('test', { socket: mesh.sockets['node-2'] as string });
  await app.handle('m', () => 1);
  await app.start();
  assert.equal((await app.multicall('m')).outcome, 'some');
  (await app.multicall('m', undefined, { require: 'serving', rolling: { batch: 1 } })).check();

  const other = new App('other', { socket: mesh.sockets['node-1'] as string });
  await other.handle('m', () => 1);
  await other.start();
  await other.close();
  assert.equal((await app.multicall('m', undefined, { require: 'serving' })).outcome, 'some');
});
