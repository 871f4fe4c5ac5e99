/** The state that all nodes share: entries and copies of buckets. */

import { type Cancelable, checked, DEFAULT_TIMEOUT, duration, encoded } from './calls.js';
import type { Connection } from './connection.js';
import type { CallUpdate } from './gen/starling/v1/session_pb.js';
import type { Entry as EntryMessage, WatchEntriesResponse } from './gen/starling/v1/state_pb.js';
import { checkNames } from './names.js';
import { toPayload } from './session.js';
import { warnOfUnknown } from './slips.js';
import { ifUsable, type List, type Logger, type Payload, StarlingError, toList } from './types.js';
import { changed } from './values.js';
import { checkTimeout, nothing, Occasion, onAbort, within } from './waiting.js';

/** A small value that a node shares with all others. */
export class Entry<T = any> {
  constructor(
    readonly key: string,
    /** The name of the node that wrote it. */
    readonly node: string,
    readonly payload: Payload,
    /** The ID of the node. It is new after each restart of the sidecar. */
    readonly nodeId = '',
    /** With the policy siblings, what the application has read. */
    readonly context = '',
  ) {}

  /** What was put: a string, a Buffer, or a JSON value. A counter is a number, or a BigInt from 2^53. */
  get value(): T {
    return this.payload.value;
  }
}

function toEntry<T>({ key, node, value, nodeId, context }: EntryMessage): Entry<T> {
  return new Entry(key, node, toPayload(value, true), nodeId, context);
}

export interface EntriesOptions {
  /** Return only the entries whose keys begin with this text. */
  prefix?: string;
}

export interface MirrorOptions extends Cancelable {
  /**
   * With false, mirror() waits at most a second, and not at all without a sidecar or before the app has started. The
   * copy is then empty and `incomplete`, and fills later.
   */
  required?: boolean;
}

export interface HoldOptions {
  /**
   * With false, hold() waits at most a second, and not at all without a sidecar or before the app has started. The app
   * then writes the entry later, and logs it if the sidecar refuses it.
   */
  required?: boolean;
}

/** How many milliseconds mirror() and hold() wait if they are not required. */
const FILL_MAX = 1000;

const NOT_FILLED = 'the sidecar has not sent the entries yet';

export interface WriteOptions {
  /** Milliseconds, as for a call. Without it, a write fails when the sidecar has been silent for five seconds. */
  timeout?: number;
}

export interface AddOptions extends WriteOptions {
  /** Milliseconds. The counter expires on all nodes this time after the last addition with this option. */
  keep?: number;
}

export interface PutOptions extends WriteOptions {
  /**
   * With "lww" (default), the last writer wins. With "siblings", values that were written at the same time all stay, until
   * an application replaces them.
   */
  policy?: 'lww' | 'siblings';
  /**
   * With "siblings": an entry that the application has read. The new value replaces all values that it had by then. The
   * same value can be put again without it.
   */
  replaces?: Entry;
  /** Milliseconds after which the entry expires on all nodes. */
  keep?: number;
}

/**
 * A named set of entries that all nodes share. It needs no configuration.
 *
 * The entries of hold() belong to the node that wrote them, so a key can have one of each node. Those of put() and add()
 * belong to no node. A bucket has only one of these kinds.
 */
export class Bucket<T = any> {
  /** App.bucket() creates it. */
  constructor(
    private readonly connection: Connection,
    readonly name: string,
  ) {}

  /**
   * Writes an entry that exists until an application deletes it. All nodes can replace it. For one that ends with this app,
   * use hold().
   */
  async put(key: string, value?: T, options: PutOptions = {}): Promise<void> {
    const { policy = 'lww', replaces, keep, timeout } = checked('put', options);
    const content = { value: encoded(value), context: replaces?.context ?? '' };
    const entry = { bucket: this.name, key, policy, keep: keep ? duration(keep) : '', ...content };
    await this.#shown(await this.connection.ask('putEntry', entry, timeout));
  }

  /**
   * Writes an entry of this node that ends with this app. Other nodes usually see it within milliseconds.
   *
   * It exists until delete() or close(), or until the process or its node dies. If the sidecar restarts, the app writes it
   * again. If several processes on a node hold the same key, it has their latest value, and stays until all have ended.
   */
  async hold(key: string, value?: T, options: HoldOptions = {}): Promise<void> {
    const required = options?.required ?? true; // JavaScript code can pass anything here
    warnOfUnknown(this.connection.log, 'hold', options);
    checkNames([this.name, key]); // without a session, only the log would report it
    const { connection } = this;
    const { held } = connection;
    const id = `${this.name}/${key}`;
    const before = held.get(id);
    const request = { bucket: this.name, key, value: encoded(value) };
    held.set(id, request);
    const write = async () => {
      try {
        const isWanted = () => held.get(id) === request;
        const done = await (required
          ? connection.askAgain('holdEntry', request, isWanted)
          : connection.holdSoon(id, request));
        if (done) await this.#shown(done);
      } catch (error) {
        if ((error as StarlingError).executed === 'no' && held.get(id) === request) {
          if (before) held.set(id, before);
          else held.delete(id);
        }
        throw error;
      }
    };
    const written = write();
    if (required) return written;
    if (!(await within(written, FILL_MAX))) written.catch(connection.logRefusal);
  }

  /**
   * Adds an integer to a counter, and returns the sum that this node knows. Additions of several nodes all count.
   *
   * The sum has the type of the integer. Use a BigInt for a counter that can reach 2^53.
   */
  add(key: string, number: bigint, options?: AddOptions): Promise<bigint>;
  add(key: string, number?: number, options?: AddOptions): Promise<number>;
  async add(key: string, number: number | bigint = 1, options: AddOptions = {}): Promise<number | bigint> {
    const { keep, timeout } = checked('add', options);
    const add = BigInt(number);
    if (BigInt.asIntN(64, add) !== add) throw new RangeError(`cannot add ${number}; it must be below 2^63`);
    const remedy = 'a number from 2^53 can be rounded; pass a BigInt to add()';
    if (typeof number === 'number' && !Number.isSafeInteger(number)) {
      changed('encoding', `adding ${number}`, remedy, message => new RangeError(message));
    }
    const request = { bucket: this.name, key, add, keep: keep ? duration(keep) : '' };
    const { sum } = await this.#shown(await this.connection.ask('addToEntry', request, timeout));
    if (typeof number === 'bigint') return sum;
    if (!Number.isSafeInteger(Number(sum))) {
      const tooLarge = (message: string) => new StarlingError('SUM_TOO_LARGE', message, 'yes');
      changed('decoding', `${number} was added, and the sum is ${sum}`, remedy, tooLarge);
    }
    return Number(sum);
  }

  /** Deletes an entry that this app holds, or one that belongs to no node. An entry of another process stays. */
  async delete(key: string, options: WriteOptions = {}): Promise<void> {
    const timeout = options?.timeout; // JavaScript code can pass anything here, such as the index of Array.map
    checkTimeout(timeout);
    const { held } = this.connection;
    const id = `${this.name}/${key}`;
    held.delete(id);
    const request = { bucket: this.name, key };
    await this.#shown(await this.connection.askAgain('deleteEntry', request, () => !held.has(id), timeout));
  }

  /** Returns the entries of all nodes, sorted by key. To read often, use mirror(). */
  async entries(options: EntriesOptions = {}): Promise<List<Entry<T>>> {
    const { prefix } = checked('entries', options);
    const { entries, incomplete } = await this.connection.askAgain('listEntries', { bucket: this.name, prefix });
    const found = entries.map(e => toEntry<T>(e));
    return ifUsable(toList(found, incomplete), incomplete, this.connection.log);
  }

  /**
   * Returns a copy of the bucket in this process, as soon as it is complete. The app keeps it current until the signal
   * aborts. When a write of this app has returned, the copy shows that write or a later one.
   */
  async mirror(options: MirrorOptions = {}): Promise<Mirror<T>> {
    const { signal, required = true } = checked('mirror', options);
    const { connection } = this;
    const copy = new Copy<T>(this.name, required, connection.log);
    const filled = new Promise<void>((resolve, reject) => copy.follow(connection, resolve, signal).catch(reject));
    if (required) return filled.then(() => copy);
    // The oldest empty copy sets the end. Otherwise the waits of several mirrors would add up.
    const since = copiesOf(connection).reduce((time, other) => Math.min(time, other.emptySince), performance.now());
    const possible = connection.attempt.then(() => connection.session && filled);
    await within(Promise.race([filled, possible]), since + FILL_MAX - performance.now(), signal);
    return copy;
  }

  /** Waits until the app's copies of the bucket show a write. The write has succeeded also if that takes too long. */
  async #shown<R extends { sequence: bigint }>(response: R): Promise<R> {
    const copies = copiesOf(this.connection).filter(copy => copy.bucket === this.name);
    if (copies.length) await within(Promise.all(copies.map(copy => copy.reach(response.sequence))), DEFAULT_TIMEOUT);
    return response;
  }
}

/** A key with different values, because nodes have written it without having received the value of the other. */
export interface Conflict<T = any> {
  bucket: string;
  key: string;
  /** With "lww", the first entry has won. With "siblings", all exist until an application merges them. */
  policy: string;
  /** The newest one is the first. One without a value can be a deletion. */
  entries: Entry<T>[];
  /** The key was changed on both sides of the last partition. */
  bothSides: boolean;
}

/** Returns the conflicts of a bucket. App.conflicts() explains it. */
export async function conflicts(connection: Connection, bucket: string): Promise<List<Conflict>> {
  const response = await connection.askAgain('listConflicts', { bucket });
  const found = response.conflicts.map(({ bucket, key, policy, values, bothSides }) => {
    const entries = values.map(v => new Entry(key, v.node, toPayload(v.value), v.nodeId));
    return { bucket, key, policy, entries, bothSides };
  });
  return ifUsable(toList(found, response.incomplete), response.incomplete, connection.log);
}

/**
 * A copy of a bucket in this process: a map from each key to the entries of all nodes.
 *
 * Reading it needs no request. While there is no connection to the sidecar, it keeps the last entries.
 */
export interface Mirror<T = any> extends ReadonlyMap<string, readonly Entry<T>[]> {
  /**
   * With the policy lww, the values that have lost against one that was written at the same time, by key.
   *
   * Those of this node have the nodeId of App.node. One without a value can be a deletion. The next write of the key
   * removes them.
   */
  readonly lost: ReadonlyMap<string, readonly Entry<T>[]>;
  /** Why entries can be missing or outdated. It is empty if the local node has received those of the other nodes. */
  readonly incomplete: string;
  /** Returns the value of a setting or a counter. If the key has several entries, it is that of the first one. */
  value(key: string): T | undefined;
  /**
   * Yields each key of the bucket, and then each key whose entries have changed, until the app is closed.
   *
   * A slow loop can miss intermediate values, but never the last one.
   */
  changes(options?: Cancelable): AsyncGenerator<string, void, undefined>;
}

/** The copies that each app keeps current. */
const following = new WeakMap<Connection, Set<Copy<any>>>();

function copiesOf(connection: Connection): Copy<any>[] {
  return [...(following.get(connection) ?? [])];
}

/** Marks the copies of an app as incomplete, because it starts. Their entries can be from another cluster. */
export function outdateMirrors(connection: Connection): void {
  for (const copy of copiesOf(connection)) copy.outdate();
}

/** Gives a connected sidecar a moment to fill the copies of an app. */
export async function awaitMirrors(connection: Connection): Promise<void> {
  if (connection.session) await within(Promise.all(copiesOf(connection).map(copy => copy.filled())), FILL_MAX);
}

class Copy<T> extends Map<string, readonly Entry<T>[]> implements Mirror<T> {
  readonly lost = new Map<string, readonly Entry<T>[]>();
  incomplete = NOT_FILLED;
  /** Since when it waits for its entries, as performance.now(). It is Infinity when it has them. */
  emptySince = performance.now();
  readonly #request: { bucket: string; resume: boolean };
  #missing = new Set<string>(); // keys that a complete list, which arrives in parts, does not have yet
  #watches = new Set<Set<string>>(); // the changed keys of each loop
  #changed = new Occasion();
  readonly #log: Logger;
  #complete = false;
  #ended = false;
  #sequence = 0n; // of the last write of the node that the copy has

  #required: boolean; // the caller of mirror() waits for the entries

  constructor(
    readonly bucket: string,
    required: boolean,
    log: Logger,
  ) {
    super();
    this.#log = log;
    this.#required = required;
    this.#request = { bucket, resume: false };
  }

  outdate(): void {
    this.incomplete = NOT_FILLED;
    this.emptySince = performance.now();
    this.#request.resume = false; // otherwise a new sidecar without peers would delay the entries
    this.#sequence = 0n;
  }

  async filled(): Promise<void> {
    while (this.emptySince < Infinity && !this.#ended) await this.#changed.next;
  }

  async reach(sequence: bigint): Promise<void> {
    if (this.emptySince < Infinity && !this.#required) return;
    while (this.#sequence < sequence && !this.#ended) await this.#changed.next;
  }

  /** Keeps the copy current whenever the app runs. It fails if a required copy does not become complete. */
  async follow(connection: Connection, complete: () => void, signal?: AbortSignal): Promise<void> {
    const all = following.getOrInsert(connection, new Set()).add(this);
    try {
      await this.#follow(connection, complete, signal);
    } finally {
      all.delete(this);
      this.#ended = true;
      this.#changed.happen();
    }
  }

  async #follow(connection: Connection, complete: () => void, signal?: AbortSignal): Promise<void> {
    const { bucket } = this;
    const request = this.#request;
    if (!this.#required && !connection.running) await within(connection.started, Infinity, signal);
    while (!signal?.aborted) {
      this.#ended = false;
      try {
        for await (const response of connection.follow({ case: 'watchEntries', value: request }, signal)) {
          request.resume = true;
          this.#update((response as CallUpdate).update.value as WatchEntriesResponse);
          if (this.#complete) complete();
        }
      } catch (error) {
        if (!this.#complete && this.#required) throw error;
        if (connection.running && !signal?.aborted) {
          connection.log.error(`starling: the mirror of ${bucket} is not current, trying again: ${error}`);
          await within(connection.closed, 1000, signal).catch(nothing);
          if (!signal?.aborted) continue;
        }
      }
      if (!this.#complete && this.#required) throw new StarlingError('NOT_RUNNING', 'the app was closed');
      this.#ended = true;
      this.#changed.happen();
      if (!connection.running) await within(connection.started, Infinity, signal).catch(nothing);
    }
    signal.throwIfAborted();
  }

  value(key: string): T | undefined {
    return this.get(key)?.[0]?.value;
  }

  async *changes(options: Cancelable = {}): AsyncGenerator<string, void, undefined> {
    const { signal } = warnOfUnknown(this.#log, 'changes', options);
    const changed = new Set(this.keys());
    this.#watches.add(changed);
    const stopListening = onAbort(signal, () => this.#watches.delete(changed)); // the loop may never continue
    try {
      while (!this.#ended) {
        for (const key of [...changed].sort()) {
          signal?.throwIfAborted();
          changed.delete(key); // before the application reads the entries
          yield key;
        }
        if (!changed.size && !this.#ended) await within(this.#changed, Infinity, signal);
      }
    } finally {
      stopListening();
      this.#watches.delete(changed);
    }
  }

  #update({ reset, more, changes, incomplete, sequence }: WatchEntriesResponse): void {
    if (incomplete || !more) this.incomplete = incomplete;
    if (reset) this.#missing = new Set([...this.keys(), ...this.lost.keys()]);
    for (const { key, entries, lost } of changes) {
      this.#missing.delete(key);
      this.#set(key, entries, lost);
    }
    if (more) return;
    for (const key of this.#missing) this.#set(key, [], []);
    this.#missing.clear();
    this.#complete = true;
    this.emptySince = Infinity;
    this.#sequence = sequence;
    this.#changed.happen();
  }

  #set(key: string, entries: EntryMessage[], lost: EntryMessage[]): void {
    replace(this, key, entries);
    replace(this.lost, key, lost);
    for (const changed of this.#watches) changed.add(key);
    this.#changed.happen();
  }
}

function replace<T>(all: Map<string, readonly Entry<T>[]>, key: string, entries: EntryMessage[]): void {
  const found = entries.map(e => toEntry<T>(e));
  if (found.length) all.set(key, found);
  else all.delete(key);
}
