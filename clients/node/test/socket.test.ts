/** The error for a socket that cannot be opened. */

import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '../src/socket.js';

test('permission denied names the group as the remedy', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'starling-'));
  t.after(() => rmdirSync(directory));
  chmodSync(directory, 0);
  const isRoot = process.geteuid?.() === 0; // no file can refuse root
  if (isRoot) process.seteuid?.(65534);
  const connecting = connect(join(directory, 'api.sock'));
  if (isRoot) process.seteuid?.(0);
  await assert.rejects(connecting, { code: 'NO_SIDECAR', message: /permission denied; add this user .* group/ });
});
