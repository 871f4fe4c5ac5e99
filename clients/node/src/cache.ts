/** A cache in each worker. An entry is served while the sidecar's lease lasts, or for BOUND after its load began. */

import { randomUUID } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import type { Connection } from './connection.js';
import type { CacheLease } from './gen/starling/v1/session_pb.js';
import { type Event, isError } from './types.js';

/** In milliseconds: the life of a lease and of an entry without one, and the time until a key is dropped again. */
const BOUND = 5000;

/** Beyond this many keys that wait to be sent or dropped again, ALL takes their place. */
const KEYS_MAX = 10_000;
const ALL = null;
type Key = string | typeof ALL;

export interface CacheOptions {
  /** The longest life of an entry in milliseconds. The default is 300 seconds. */
  ttl?: number | undefined;
  /** Beyond this many entries, the least recently used one is dropped. The default is 10,000. */
  maxSize?: number | undefined;
}

/** The results of a function in this process. See App.cache(). */
export interface Cache<V> {
  /** Returns the value of a key, and loads it if needed. Callers share a load and its error, and the value. */
  get(key: string): Promise<V>;
  /** Drops a key in every worker, now and again after five seconds. It does not wait, even without a sidecar. */
  invalidate(key: string): void;
  /** Like invalidate(), for all keys. A worker that starts or recovers need not call it. */
  clear(): void;
  /** How often get() needed no load of its own, how often it did, and how often all entries were dropped. */
  readonly stats: Readonly<{ hits: number; loads: number; flushes: number }>;
  /** Is like the promise of App.subscribe(). Entries from before it resolves are loaded again. */
  readonly registered: Promise<unknown>;
}

/** The loaded entries form a ring, because moving a key within a Map takes several times as long. */
class Entry<V> {
  older: Entry<V> = this;
  newer: Entry<V> = this;
  value!: Promise<V>;

  constructor(
    readonly key: string,
    readonly began: number,
    readonly expires: number,
  ) {}

  unlink(): void {
    this.older.newer = this.newer;
    this.newer.older = this.older;
  }

  moveBefore(next: Entry<V>): void {
    this.unlink();
    this.older = next.older;
    this.newer = next;
    next.older.newer = this;
    next.older = this;
  }
}

export class WorkerCache<V> implements Cache<V> {
  readonly stats = { hits: 0, loads: 0, flushes: 0 };
  readonly topic: string;
  registered: Promise<unknown> = Promise.resolve();
  readonly #entries = new Map<string, Entry<V>>();
  #ring = new Entry<V>('', 0, 0); // its `newer` is the least recently used entry
  #size = 0; // of the ring
  readonly #again = new Map<Key, number>(); // when a key is dropped again
  readonly #metadata = { from: randomUUID() };
  #unsent = new Set<Key>();
  #open = 0; // messages that the sidecar has not accepted
  #leasedUntil = 0;
  #doubt = '';
  #logged = '';
  #hasLapsed = false;

  constructor(
    private readonly connection: Connection,
    private readonly name: string,
    private readonly load: (key: string) => V | PromiseLike<V>,
    private readonly ttl = 300_000,
    private readonly maxSize = 10_000,
  ) {
    const isPositive = (value: number) => typeof value === 'number' && value > 0;
    if (!(typeof name === 'string' && name && typeof load === 'function' && isPositive(ttl) && isPositive(maxSize))) {
      throw new TypeError('a cache needs a name, a function that loads a key, and a positive ttl and maxSize');
    }
    this.topic = `starling-cache.${name}`;
  }

  get(key: string): Promise<V> {
    const entry = this.#entries.get(key);
    const now = performance.now(); // no timer fires while the event loop is blocked
    if (!entry || now >= entry.expires || (now >= this.#leasedUntil && now >= entry.began + BOUND)) {
      return this.#miss(checked(key), now);
    }
    this.stats.hits++;
    if (entry.newer !== entry) entry.moveBefore(this.#ring);
    return entry.value;
  }

  invalidate(key: string): void {
    this.#invalidate(checked(key));
  }

  clear(): void {
    this.#invalidate(ALL);
  }

  #miss(key: string, now: number): Promise<V> {
    const again = Math.max(this.#again.get(key) ?? 0, this.#again.get(ALL) ?? 0);
    const entry = new Entry<V>(key, now, Math.min(now + this.ttl, again > now ? again : Infinity));
    this.#remove(key);
    this.#entries.set(key, entry);
    this.stats.loads++;
    entry.value = Promise.resolve(key).then(this.load);
    const ended = (isLoaded: boolean) => {
      if (this.#entries.get(key) !== entry) return; // an invalidation has overtaken it
      if (!isLoaded) return this.#remove(key);
      entry.moveBefore(this.#ring);
      if (++this.#size > this.maxSize) this.#remove(this.#ring.newer.key);
    };
    entry.value.then(ended.bind(null, true), ended.bind(null, false));
    return entry.value;
  }

  #remove(key: string): void {
    const entry = this.#entries.get(key);
    if (entry && entry.newer !== entry) this.#size--;
    entry?.unlink();
    this.#entries.delete(key);
  }

  /** The writer may not have committed yet, so what is loaded next expires early. */
  #drop(key: Key): void {
    if (key === ALL) this.flush();
    else this.#remove(key);
    const isFull = this.#again.size >= KEYS_MAX;
    if (isFull) this.#again.clear();
    this.#again.set(isFull ? ALL : key, performance.now() + BOUND);
  }

  flush(): void {
    if (this.#entries.size) this.stats.flushes++;
    this.#entries.clear();
    this.#ring = new Entry('', 0, 0);
    this.#size = 0;
  }

  receive({ metadata, payload }: Event): void {
    if (metadata.from === this.#metadata.from) return;
    for (const key of keysOf(payload.data)) this.#drop(key);
  }

  #invalidate(key: Key): void {
    this.#drop(key);
    if (!this.connection.running) this.#log(`the invalidations of the cache ${this.name} wait for app.start()`);
    if (this.connection.running && this.#open < KEYS_MAX) this.#publish(key);
    else this.#keep(key);
  }

  /** It does not use noWait, which throws the errors of other messages. */
  #publish(key: Key): void {
    this.#open++;
    const options = { metadata: this.#metadata, timeout: Infinity };
    const failed = (error: Error) => {
      const isFinal = isError(error, 'NOT_ALLOWED');
      if (isFinal || !this.connection.running) this.#log(`the cache ${this.name} cannot send: ${error.message}`);
      if (!isFinal) this.#keep(isError(error, 'PAYLOAD_TOO_LARGE') ? ALL : key);
    };
    const sent = this.connection.sender.send('publish', this.topic, key === ALL ? undefined : [key], options);
    void sent.catch(failed).then(() => this.#open--);
  }

  #keep(key: Key): void {
    this.#unsent.add(key);
    if (this.#unsent.size > KEYS_MAX) this.#unsent = new Set([ALL]);
  }

  sendUnsent(): void {
    const keys = this.#unsent.has(ALL) ? [ALL] : [...this.#unsent];
    this.#unsent.clear();
    for (const key of keys) this.#publish(key);
  }

  /** It uses the sidecar's time, because the lease can have waited in the socket. */
  renew({ sureAt, doubt }: CacheLease): void {
    const now = performance.now();
    const until = now + BOUND - Math.max(Date.now() - Number(sureAt), 0);
    if (this.#leasedUntil <= now && now < until) this.flush();
    this.#leasedUntil = Math.max(this.#leasedUntil, until);
    this.#doubt = doubt;
  }

  /** Reviews the cache each second while the app runs, each time after the waiting leases were read. */
  async watch(): Promise<never> {
    for (;;) {
      while (!this.connection.running) await this.connection.started.next;
      const quietUntil = performance.now() + BOUND;
      const reviews = setInterval(() => setImmediate(() => this.#review(quietUntil)), 1000).unref();
      this.sendUnsent();
      await this.connection.closed.next;
      clearInterval(reviews);
      this.#leasedUntil = 0; // no gap shows what the app misses until its next start
    }
  }

  #review(quietUntil: number): void {
    const { node, session, running } = this.connection;
    const now = performance.now();
    for (const [key, at] of this.#again) if (at <= now) this.#again.delete(key);
    if (session && this.#open < KEYS_MAX) this.sendUnsent();
    const hasLapsed = running && now >= Math.max(this.#leasedUntil, quietUntil);
    const silent = `the sidecar of ${node.name} does not respond; restart it`;
    const why = session ? this.#doubt || silent : `${node.name || 'this instance'} has no sidecar; start it`;
    if (hasLapsed) this.#log(`entries of the cache ${this.name} live only 5 seconds: ${why}`);
    else if (this.#hasLapsed && running) this.#log(`entries of the cache ${this.name} have their full life again`);
    this.#hasLapsed = hasLapsed;
  }

  #log(text: string): void {
    if (text !== this.#logged) this.connection.log.warn(`starling: ${text}`);
    this.#logged = text;
  }
}

function checked(key: string): string {
  if (typeof key !== 'string') throw new TypeError(`the key of a cache must be a string, not a ${typeof key}`);
  return key;
}

function keysOf(data: Uint8Array): Key[] {
  try {
    const keys: unknown = JSON.parse(new TextDecoder().decode(data));
    return Array.isArray(keys) && keys.every(key => typeof key === 'string') ? keys : [ALL];
  } catch {
    return [ALL];
  }
}
