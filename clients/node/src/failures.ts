/** Logs the failures of the application at a limited rate. */

import { inspect } from 'node:util';
import type { Logger } from './types.js';

/** In each period of milliseconds, the log gets at most `each` lines for one function, and `total` for all. */
const LIMIT = { period: 10_000, each: 10, total: 100 };

export class Failures {
  #until = 0; // the end of the period
  readonly #lines = new Map<string, number>(); // of the period, by name
  #total = 0;
  #omitted = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(private readonly log: Logger) {}

  add(name: string, error: unknown): void {
    const now = performance.now();
    if (now >= this.#until) {
      this.#until = now + LIMIT.period;
      this.#lines.clear();
      this.#total = 0;
    }
    const lines = this.#lines.get(name) ?? 0;
    if (lines >= LIMIT.each || this.#total >= LIMIT.total) {
      if (!this.#omitted) this.#timer = setTimeout(() => this.flush(), this.#until - now).unref();
      this.#omitted++;
      return;
    }
    this.#lines.set(name, lines + 1);
    this.#total++;
    this.log.error(`starling: the ${name} failed: ${inspect(error)}`);
  }

  /** Logs how many failures were omitted. */
  flush(): void {
    clearTimeout(this.#timer);
    if (this.#omitted) this.log.error(`starling: ${this.#omitted} more failures occurred than the log shows`);
    this.#omitted = 0;
  }
}

/** Returns whether the error of a handler or a leader only repeats that its signal has aborted. */
export function isCancellation(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted) return false;
  const repeats = (thrown: unknown) => thrown === signal.reason || (thrown as Error)?.name === 'AbortError';
  return repeats(error) || repeats((error as Error)?.cause);
}
