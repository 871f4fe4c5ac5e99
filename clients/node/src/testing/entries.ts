/** The calls of a Mesh for entries that belong to no node. */

import { isDeepStrictEqual } from 'node:util';
import { create } from '@bufbuild/protobuf';
import type { AddToEntryRequest, PutEntryRequest } from '../gen/starling/v1/state_pb.js';
import { type Payload, PayloadSchema } from '../gen/starling/v1/types_pb.js';
import { StarlingError } from '../types.js';
import { sum } from './shared.js';
import type { Sidecar } from './sidecar.js';

export function putEntry(node: Sidecar, { bucket, key, value, policy: expected, context, keep }: PutEntryRequest) {
  const id = `${bucket}/${key}`;
  const policy = node.policy(bucket, expected);
  let replaces = node.shared.present(id);
  if (policy === 'siblings') {
    const shown = node.bucket(bucket).find(change => change.key === key);
    if (!context && shown && !shown.entries.some(entry => isDeepStrictEqual(entry.value, value))) {
      const why = `the key ${key} has a value; write the new one with the context of an entry`;
      throw new StarlingError('BAD_REQUEST', why);
    }
    replaces = replaces.filter(write => context.split(',').includes(String(write.number)));
  }
  node.write(id, { policy, value: value ?? create(PayloadSchema), replaces, expires: expiry(keep) });
  return {};
}

export function addToEntry(node: Sidecar, { bucket, key, add, keep }: AddToEntryRequest) {
  const id = `${bucket}/${key}`;
  const policy = node.policy(bucket, 'counter');
  const present = node.shared.present(id);
  const before = present[0]?.expires ?? Infinity;
  const expired = before <= performance.now();
  const expires = keep || expired ? expiry(keep) : before;
  node.write(id, { policy, value: add, replaces: expired ? present : [], expires });
  return { sum: sum(node.shared.present(id)) };
}

export function conflicts(node: Sidecar, selected: string) {
  const { shared } = node;
  return [...shared.writes.keys()].sort().flatMap(id => {
    const [bucket, key] = [id.slice(0, id.indexOf('/')), id.slice(id.indexOf('/') + 1)];
    const values = shared.present(id);
    const policy = values[0]?.policy;
    if ((selected && selected !== bucket) || values.length < 2 || policy === 'counter') return [];
    return [{ bucket, key, policy, bothSides: true, values: values as { value?: Payload }[] }];
  });
}

/** Returns when an entry expires. The packages write durations in milliseconds. */
function expiry(keep: string): number {
  return keep ? performance.now() + Number.parseInt(keep, 10) : Infinity;
}
