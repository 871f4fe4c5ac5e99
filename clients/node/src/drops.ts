/** When a cache drops the keys again that were just invalidated. That covers a writer that commits late. */

/** In milliseconds: the life of a lease and of an entry without one, and the time until a key is dropped again. */
export const BOUND = 5000;

/** How many keys one period has: 25,000 a second. Beyond that, all keys are dropped again. */
export const DROPS_MAX = 125_000;

/** It keeps the hashes of the keys for two periods of BOUND, so that it never has to search for old ones. */
export class SecondDrops {
  #newer = new Map<number, number>();
  #older = new Map<number, number>();
  #periodEnds = 0;
  #all = 0;
  #fullUntil = 0;

  /** Notes the invalidation of a key, or of all. Returns whether the limit begins to apply. */
  add(key: string | null, now: number): boolean {
    this.age(now);
    if (key !== null && this.#newer.size < DROPS_MAX) {
      this.#newer.set(hash(key), now + BOUND);
      return false;
    }
    this.#all = now + BOUND;
    if (key === null) return false;
    const wasFull = now < this.#fullUntil;
    this.#fullUntil = this.#all;
    return !wasFull;
  }

  /** Returns when a key is dropped again. That can be in the past. */
  of(key: string): number {
    const hashed = hash(key);
    return Math.max(this.#newer.get(hashed) ?? 0, this.#older.get(hashed) ?? 0, this.#all);
  }

  /** Begins the next period if that is due. */
  age(now: number): void {
    if (now < this.#periodEnds) return;
    this.#older = this.#newer;
    this.#newer = new Map();
    this.#periodEnds = now + BOUND;
  }
}

/** FNV-1a. Two keys with the same hash only cause a further load. */
function hash(key: string): number {
  let sum = 0x811c9dc5 | 0;
  for (let i = 0; i < key.length; i++) sum = Math.imul(sum ^ key.charCodeAt(i), 0x01000193);
  return sum;
}
