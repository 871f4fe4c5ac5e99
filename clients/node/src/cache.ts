/** A cache in each worker. An entry is served while the sidecar's lease lasts, or for BOUND after its load began. */

import { randomUUID } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import type { FlushOptions } from './calls.js';
import type { Connection } from './connection.js';
import { BOUND, SecondDrops } from './drops.js';
import type { CacheLease } from './gen/starling/v1/session_pb.js';
import { Load } from './loads.js';
import { onExit } from './process.js';
import type { Leaseholder } from './session.js';
import { type Event, isError, StarlingError } from './types.js';
import { sleep } from './waiting.js';

/** While the sidecar has not accepted this many messages, further keys wait in the cache. */
const OPEN_MAX = 10_000;

/** Beyond this many keys that wait in the cache, ALL takes their place. */
const KEYS_MAX = 25_000;

/** In milliseconds: the pause before a flush repeats refused invalidations, and for how long it does by default. */
const REPEAT = { after: 100, during: 10_000 };

const ALL = null;
type Key = string | typeof ALL;
type Loader<V> = (key: string) => V | PromiseLike<V>;

export interface CacheOptions {
  /** The longest life of an entry in milliseconds. The default is 300 seconds. */
  ttl?: number | undefined;
  /** Beyond this many entries, the least recently used one is dropped. The default is 10,000. */
  maxSize?: number | undefined;
}

/** The results of a function in this process. See App.cache(). */
export interface Cache<V> {
  /**
   * Returns the value of a key, and loads it if needed. Callers share a load and its error, and the value.
   *
   * An integer means its decimal string. `load` replaces the cache's function for this call. A load that asks for its
   * own key gets an error.
   */
  get(key: string | number | bigint, load?: (key: string) => V | PromiseLike<V>): Promise<V>;
  /** Drops a key in every worker, now and again after five seconds. It does not wait, even without a sidecar. */
  invalidate(key: string | number | bigint): void;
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
  load: Load | undefined; // until it has ended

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
  readonly #again = new SecondDrops();
  readonly #metadata = { from: randomUUID() };
  #unsent = new Set<Key>();
  /** The messages that the sidecar has not answered. Each resolves to an error if it must be sent again. */
  readonly #open = new Set<Promise<Error | undefined>>();
  #refusal: Error | undefined; // of the last one
  #leasedUntil = 0;
  #offeredUntil = 0; // the end of the newest lease, which can still wait behind invalidations
  #doubt = '';
  #logged = '';
  #hasLapsed = false;

  constructor(
    private readonly connection: Connection,
    private readonly name: string,
    private readonly load: Loader<V> | undefined,
    private readonly ttl = 300_000,
    private readonly maxSize = 10_000,
  ) {
    const isPositive = (value: number) => typeof value === 'number' && value > 0;
    if (!(typeof name === 'string' && name && isPositive(ttl) && isPositive(maxSize))) {
      throw new TypeError('a cache needs a name, and a positive ttl and maxSize');
    }
    if (load !== undefined && typeof load !== 'function') {
      throw new TypeError('the load of a cache must be a function or undefined; the options follow it');
    }
    this.topic = `starling-cache.${name}`;
  }

  get(key: string | number | bigint, load?: Loader<V>): Promise<V> {
    if (typeof key !== 'string') return this.get(keyText(key), load);
    const entry = this.#entries.get(key);
    const now = performance.now(); // no timer fires while the event loop is blocked
    if (!entry || now >= entry.expires || (now >= this.#leasedUntil && now >= entry.began + BOUND)) {
      return this.#miss(key, now, load);
    }
    this.stats.hits++;
    if (entry.load) return entry.load.share(entry.value);
    entry.moveBefore(this.#ring);
    return entry.value;
  }

  invalidate(key: string | number | bigint): void {
    this.#invalidate(keyText(key));
  }

  clear(): void {
    this.#invalidate(ALL);
  }

  #miss(key: string, now: number, own: Loader<V> | undefined): Promise<V> {
    const loader = typeof own === 'function' ? own : this.load; // Array.map() passes an index
    if (!loader) throw new TypeError(`the cache ${this.name} has no function that loads a key; call get(key, load)`);
    const again = this.#again.of(key);
    const entry = new Entry<V>(key, now, Math.min(now + this.ttl, again > now ? again : Infinity));
    this.#remove(key);
    this.#entries.set(key, entry);
    this.stats.loads++;
    const load = new Load();
    entry.load = load;
    entry.value = Promise.resolve().then(() => load.run(loader, key));
    const ended = (isLoaded: boolean) => {
      entry.load = undefined;
      if (this.#entries.get(key) !== entry) return; // an invalidation has overtaken it
      if (!isLoaded) return this.#remove(key);
      entry.moveBefore(this.#ring);
      if (++this.#size > this.maxSize) this.#remove(this.#ring.newer.key);
    };
    entry.value.then(ended.bind(null, true), ended.bind(null, false));
    return load.share(entry.value);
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
    if (!this.#again.add(key, performance.now())) return;
    this.#warn(`entries of the cache ${this.name} live only 5 seconds: more than 25,000 keys a second are invalidated`);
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
    if (this.connection.running && this.#open.size < OPEN_MAX) this.#publish(key);
    else this.#keep(key);
  }

  /** It does not use noWait, which throws the errors of other messages. */
  #publish(key: Key): void {
    const options = { metadata: this.#metadata, timeout: Infinity };
    const sent = this.connection.sender.send('publish', this.topic, key === ALL ? undefined : [key], options);
    const ended = (error?: Error) => {
      this.#open.delete(outcome);
      if (this.connection.running) this.#refusal = error;
      return error && this.#failed(key, error);
    };
    const outcome = sent.then(() => ended(), ended);
    this.#open.add(outcome);
  }

  /** Returns the error if the key must be sent again. */
  #failed(key: Key, error: Error): Error | undefined {
    if (isError(error, 'NOT_ALLOWED')) return void this.#log(this.#loss(error.message));
    const isTooLarge = isError(error, 'PAYLOAD_TOO_LARGE');
    if (isTooLarge) this.#log(`a key of the cache ${this.name} does not fit into a message, so all keys are dropped`);
    this.#keep(isTooLarge ? ALL : key);
    return error;
  }

  #keep(key: Key): void {
    if (this.#unsent.has(ALL)) return;
    this.#unsent.add(key);
    if (this.#unsent.size <= KEYS_MAX) return;
    this.#warn(`over ${KEYS_MAX} invalidations of the cache ${this.name} wait, so all keys are dropped`);
    this.#unsent = new Set([ALL]);
  }

  #sendUnsent(): void {
    if (!this.connection.running) return;
    const keys = this.#unsent.has(ALL) ? [ALL] : [...this.#unsent];
    this.#unsent.clear();
    for (const key of keys) this.#publish(key);
  }

  async sendAll(): Promise<Error | undefined> {
    this.#sendUnsent();
    return (await Promise.all(this.#open)).find(Boolean);
  }

  closed(absence: Error | undefined): void {
    if (!this.#open.size && !this.#unsent.size) return;
    this.#warn(this.#loss(absence?.message ?? this.#refusal?.message ?? 'the sidecar did not accept them in time'));
  }

  /** The sender reports the open messages. */
  readonly #exiting = () => {
    if (this.#unsent.size) this.#warn(this.#loss('the process exits; await app.close() before process.exit()'));
  };

  #loss(why: string): string {
    return `invalidations of the cache ${this.name} were not sent: ${why}`;
  }

  /**
   * It uses the sidecar's time, because the lease can have waited in the socket. If that is in the future, the clock was
   * set back.
   */
  renew({ sureAt, doubt }: CacheLease, inTurn = (extend: () => void) => extend()): void {
    const until = performance.now() + BOUND - Math.abs(Date.now() - Number(sureAt));
    this.#offeredUntil = until;
    this.#doubt = doubt;
    inTurn(() => {
      if (!this.#offeredUntil) return; // the app was closed meanwhile
      const now = performance.now();
      if (this.#leasedUntil <= now && now < until) this.flush();
      this.#leasedUntil = Math.max(this.#leasedUntil, until);
    });
  }

  /** Reviews the cache each second while the app runs, each time after the waiting leases were read. */
  async watch(): Promise<never> {
    for (;;) {
      while (!this.connection.running) await this.connection.started.next;
      const quietUntil = performance.now() + BOUND;
      const reviews = setInterval(() => setImmediate(() => this.#review(quietUntil)), 1000).unref();
      const stopWatchingExit = onExit(this.#exiting);
      this.#sendUnsent();
      await this.connection.closed.next;
      clearInterval(reviews);
      stopWatchingExit();
      this.#leasedUntil = 0; // no gap shows what the app misses until its next start
      this.#offeredUntil = 0;
    }
  }

  #review(quietUntil: number): void {
    const { node, session, running } = this.connection;
    const now = performance.now();
    this.#again.age(now);
    if (session && this.#open.size < OPEN_MAX) this.#sendUnsent();
    const hasLapsed = running && now >= Math.max(this.#leasedUntil, quietUntil);
    const silent = `the sidecar of ${node.name} does not respond; restart it`;
    let why = session ? this.#doubt || silent : `${node.name || 'this instance'} has no sidecar; start it`;
    if (now < this.#offeredUntil) why = 'invalidations arrive faster than this process handles them';
    if (hasLapsed) this.#log(`entries of the cache ${this.name} live only 5 seconds: ${why}`);
    else if (this.#hasLapsed && running) this.#log(`entries of the cache ${this.name} have their full life again`);
    this.#hasLapsed = hasLapsed;
  }

  #log(text: string): void {
    if (text !== this.#logged) this.#warn(text);
    this.#logged = text;
  }

  #warn(text: string): void {
    this.connection.log.warn(`starling: ${text}`);
  }
}

/** Waits with `flush` for the outbox, until the sidecar has also accepted all earlier invalidations of some caches. */
export async function flushCaches(
  caches: Leaseholder[],
  flush: (options: FlushOptions) => Promise<void>,
  options: FlushOptions,
): Promise<void> {
  let end = options.timeout === undefined ? undefined : performance.now() + options.timeout;
  for (let limits = options; ;) {
    const outcomes = Promise.all(caches.map(cache => cache.sendAll()));
    await flush(limits);
    const refusal = (await outcomes).find(Boolean);
    if (!refusal) return;
    end ??= performance.now() + REPEAT.during;
    const left = end - performance.now() - REPEAT.after;
    if (left <= 0 || isError(refusal, 'NOT_RUNNING')) {
      const code = refusal instanceof StarlingError ? refusal.code : 'INTERNAL';
      throw new StarlingError(code, `invalidations still wait: ${refusal.message}`, 'maybe');
    }
    await sleep(REPEAT.after, options.signal);
    if (options.timeout !== undefined) limits = { ...options, timeout: left };
  }
}

function keyText(key: string | number | bigint): string {
  if (typeof key === 'string' || typeof key === 'bigint' || Number.isSafeInteger(key)) return `${key}`;
  const what = typeof key === 'number' ? key : `a value of the type ${typeof key}`;
  throw new TypeError(`the key of a cache must be a string or a safe integer, not ${what}`);
}

function keysOf(data: Uint8Array): Key[] {
  try {
    const keys: unknown = JSON.parse(new TextDecoder().decode(data));
    return Array.isArray(keys) && keys.every(key => typeof key === 'string') ? keys : [ALL];
  } catch {
    return [ALL];
  }
}
