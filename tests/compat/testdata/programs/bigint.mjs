// An ID from 2^53 arrives exactly.

import assert from 'node:assert/strict';
import { Payload } from '@starlingmesh/client';

assert.deepEqual(new Payload(Buffer.from('[9007199254740993]'), 'application/json').value, [9007199254740993n]);
