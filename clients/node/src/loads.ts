/** Which loads of caches wait for each other. A circle of them would wait forever. */

import { AsyncLocalStorage } from 'node:async_hooks';

const own = new AsyncLocalStorage<Load>();

export class Load {
  readonly #needs = new Set<Load>(); // also those of other caches

  /** Calls the function that loads a key. */
  run<V>(load: (key: string) => V, key: string): V {
    return own.run(this, load, key);
  }

  /** Returns the value of this load, or a rejection if the caller is a load that would wait for itself. */
  share<V>(value: Promise<V>): Promise<V> {
    const caller = own.getStore();
    if (!caller) return value;
    const needed = new Set<Load>([this]);
    for (const load of needed) for (const other of load.#needs) needed.add(other);
    if (needed.has(caller)) return Promise.reject(new Error('a load of the cache asks for its own key'));
    caller.#needs.add(this);
    const forget = () => caller.#needs.delete(this);
    value.then(forget, forget);
    return value;
  }
}
