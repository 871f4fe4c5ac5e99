/** The entries of a Mesh that belong to no node. */

import { create } from '@bufbuild/protobuf';
import { EntrySchema, type KeyChange, KeyChangeSchema } from '../gen/starling/v1/state_pb.js';
import type { Payload } from '../gen/starling/v1/types_pb.js';
import { fromPayload } from '../session.js';
import { Payload as Value } from '../types.js';

/** One write of a key. Each node has a set of those that have reached it, so copies are merged by joining the sets. */
export interface Write {
  readonly policy: string;
  readonly node: string;
  readonly nodeId: string;
  readonly value: Payload | bigint | undefined; // the number is added to a counter; undefined: deleted
  readonly replaces: readonly Write[];
  readonly expires: number; // as performance.now()
  readonly number: number;
}

let last = 0;

export function newWrite(write: Omit<Write, 'number'>): Write {
  return { ...write, number: ++last };
}

/** What one node knows. */
export class Shared {
  readonly writes = new Map<string, Set<Write>>(); // by bucket and key

  add(id: string, writes: Iterable<Write>): void {
    this.writes.set(id, new Set([...(this.writes.get(id) ?? []), ...writes]));
  }

  merge(other: Shared): void {
    for (const [id, writes] of other.writes) this.add(id, writes);
  }

  /** Returns the writes of a key that no other one has replaced, the newest first. */
  present(id: string): Write[] {
    const writes = [...(this.writes.get(id) ?? [])];
    const replaced = new Set(writes.flatMap(write => write.replaces));
    return writes.filter(write => !replaced.has(write)).sort((a, b) => b.number - a.number);
  }

  /** Returns what applications see of a bucket. */
  show(bucket: string): KeyChange[] {
    return [...this.writes.keys()]
      .filter(id => id.startsWith(`${bucket}/`))
      .map(id => show(id.slice(bucket.length + 1), this.present(id)))
      .filter(change => change.entries.length || change.lost.length);
  }

  /** Returns the policy of the entries in a bucket, or an empty string if there are none. */
  policy(bucket: string): string {
    const [change] = this.show(bucket);
    return (change && this.present(`${bucket}/${change.key}`)[0]?.policy) ?? '';
  }
}

/** Returns the value of a counter. */
export function sum(writes: Write[]): bigint {
  return writes.reduce((total, { value }) => total + (typeof value === 'bigint' ? value : 0n), 0n);
}

function show(key: string, present: Write[]): KeyChange {
  const policy = present[0]?.policy;
  const now = performance.now();
  const shown = (policy === 'lww' ? present.slice(0, 1) : present).filter(
    w => w.value !== undefined && w.expires > now,
  );
  if (policy === 'counter') {
    if (!shown.length || (present[0] as Write).expires <= now) return create(KeyChangeSchema, { key });
    const value = fromPayload(new Value(Buffer.from(String(sum(shown))), 'application/json'));
    return create(KeyChangeSchema, { key, entries: [{ key, value }] });
  }
  const context = policy === 'siblings' ? present.map(write => write.number).join() : '';
  const entry = ({ node, nodeId, value }: Write) =>
    create(EntrySchema, { key, node, nodeId, context, ...(value && { value: value as Payload }) });
  return create(KeyChangeSchema, {
    key,
    entries: shown.map(entry),
    lost: policy === 'lww' ? present.slice(1).map(entry) : [],
  });
}
