/** Results have what the sidecar says about the course of a call. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { create } from '@bufbuild/protobuf';
import { toResults } from '../src/calls.js';
import { MulticallResponseSchema } from '../src/gen/starling/v1/calls_pb.js';
import { notExecuted } from '../src/retry.js';

test('results have the waits and the follow-ups', () => {
  const results = toResults(
    create(MulticallResponseSchema, {
      verdicts: [{ name: 'shop-2', verdict: 'down', followUp: 'repetition' }],
      summary: { waits: [{ text: 'waited 3.5s for shop-2' }] },
    }),
  );
  assert.deepEqual(results.waits, ['waited 3.5s for shop-2']);
  assert.equal(results[0]?.followUp, 'repetition');
});

test('a retry skips each name that has run the call or will', () => {
  const response = create(MulticallResponseSchema, {
    verdicts: [
      { name: 'open', nodeId: '1', executed: 'no' },
      { name: 'restarted', nodeId: '2', executed: 'no' },
      { name: 'kept', nodeId: '3', executed: 'no', followUp: 'repetition' },
    ],
    extra: [{ name: 'restarted', nodeId: '4', executed: 'yes' }],
  });
  const names = notExecuted(toResults(response)).map(r => r.node);
  assert.deepEqual(names, ['open']);
});

test('only replies throws for a failed worker', () => {
  const worker = { name: 'shop-1', application: 'web' };
  const verdicts = [
    { ...worker, pid: 7, verdict: 'replied' },
    { ...worker, pid: 8, verdict: 'timed_out', reason: 'late' },
  ];
  const results = toResults(create(MulticallResponseSchema, { verdicts }));

  const message = '1 of 2 replied; shop-1 (worker 8): timed_out (late)';
  assert.throws(() => results.replies, { code: 'CALL_FAILED', message });
  assert.equal([...results].length, 2);
  assert.match(inspect(results), /pid: 8/);
  assert.match(JSON.stringify(results), /"pid":8/);
});
