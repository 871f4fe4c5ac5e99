// The only machine that runs owns each key, and has the entries.

import assert from 'node:assert/strict';
import { App } from '@starlingmesh/client';

const app = new App();
await app.start();
assert.ok(await app.owns('job', { method: 'report' }));
assert.equal((await app.bucket('flags').entries())[0].key, 'mode');
assert.deepEqual(await app.conflicts(), []);
for await (const result of app.multicallStream('report', 'hi', { timeout: 60_000 })) assert.ok(result.ok);
await app.close();
