/** Timers, abort signals and queues. */

/** Returns what an operation returned, or throws what it threw. */
export type Outcome<T = unknown> = () => T;

/** Stops a timer or a listener. */
export type Stop = () => void;

export const nothing = (): void => {};

/** A timeout of this many milliseconds (24.8 days) or more means no limit. A timer of Node would end at once. */
export const FOREVER = 2 ** 31 - 1;

export function checkTimeout(timeout: unknown): void {
  if (timeout !== undefined && (typeof timeout !== 'number' || Number.isNaN(timeout))) {
    throw new TypeError(`timeout must be a number of milliseconds, or Infinity; it is ${String(timeout)}`);
  }
}

/** Calls a function after a timeout. If the process was busy, it first reads the responses that have arrived. */
export function after(timeout: number, then: () => void): Stop {
  if (timeout >= FOREVER) return nothing;
  let immediate: NodeJS.Immediate | undefined;
  const expire = () => {
    immediate = setImmediate(then);
  };
  const timer = setTimeout(expire, Math.max(1, Math.ceil(timeout)));
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls a function when a signal aborts. All functions share one listener, because Node warns about more than ten. */
export function onAbort(signal: AbortSignal | undefined, then: () => void): Stop {
  if (!signal) return nothing;
  const all = listeners.getOrInsertComputed(signal, () => new Set());
  if (!all.size) signal.addEventListener('abort', notify);
  all.add(then);
  return () => {
    if (all.delete(then) && !all.size) signal.removeEventListener('abort', notify);
  };
}

function notify(this: AbortSignal): void {
  for (const then of listeners.get(this) ?? []) then();
}

/**
 * Waits for a promise or an occasion, at most until a timeout. Returns whether it was in time. A signal rejects it early.
 * A promise keeps the memory of each wait until it settles, and an occasion does not.
 */
export function within(
  awaited: Promise<unknown> | Occasion | undefined,
  timeout: number,
  signal?: AbortSignal,
): Promise<boolean> {
  const stops: Stop[] = [];
  return new Promise<boolean>((resolve, reject) => {
    if (awaited instanceof Occasion) stops.push(awaited.listen(() => resolve(true)));
    else awaited?.then(() => resolve(true), reject);
    signal?.throwIfAborted();
    stops.push(
      after(timeout, () => resolve(false)),
      onAbort(signal, () => reject(signal?.reason)),
    );
  }).finally(() => {
    for (const stop of stops) stop();
  });
}

export async function sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
  await within(undefined, milliseconds, signal);
}

/** Returns a function that returns the pauses between attempts. They are random, so that many clients do not try at the same time. */
export function backoff(first = 20, most = 1000): () => number {
  return () => {
    const pause = first * (0.5 + Math.random() / 2);
    first = Math.min(2 * first, most);
    return pause;
  };
}

/** Something that happens repeatedly. */
export class Occasion {
  #next: PromiseWithResolvers<void> | undefined;
  #listeners: Set<() => void> | undefined;

  /** Resolves the next time that it happens. */
  get next(): Promise<void> {
    this.#next ??= Promise.withResolvers();
    return this.#next.promise;
  }

  /** Calls a function each time that it happens. */
  listen(then: () => void): Stop {
    this.#listeners ??= new Set();
    this.#listeners.add(then);
    return () => this.#listeners?.delete(then);
  }

  happen(): void {
    this.#next?.resolve();
    this.#next = undefined;
    if (this.#listeners) for (const then of this.#listeners) then();
  }
}

export interface Link<T> {
  readonly item: T;
  previous: Link<T> | undefined;
  next: Link<T> | undefined;
}

/** A queue in which each change takes constant time. Array.shift() does not. */
export class Queue<T> {
  first: Link<T> | undefined;
  last: Link<T> | undefined;
  size = 0;

  /** Adds an item at the end, or before another one. */
  add(item: T, next?: Link<T>): Link<T> {
    const link = { item, previous: next ? next.previous : this.last, next };
    if (link.previous) link.previous.next = link;
    else this.first = link;
    if (next) next.previous = link;
    else this.last = link;
    this.size++;
    return link;
  }

  remove(link: Link<T>): void {
    const { previous, next } = link;
    if (previous) previous.next = next;
    else this.first = next;
    if (next) next.previous = previous;
    else this.last = previous;
    link.previous = link.next = undefined;
    this.size--;
  }

  shift(): T | undefined {
    const { first } = this;
    if (first) this.remove(first);
    return first?.item;
  }
}
