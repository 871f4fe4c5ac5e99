/** Refuses text that UTF-8 cannot represent. It would be sent with U+FFFD, so different keys would become the same. */

import { StarlingError } from './types.js';

/** Throws an error if a text has half of a surrogate pair. It searches arrays and plain objects, with their keys. */
export function checkNames(value: unknown): void {
  if (typeof value === 'string') {
    if (value.isWellFormed()) return;
    const problem = `the key or name ${JSON.stringify(value.slice(0, 40))} is not valid Unicode`;
    throw new StarlingError('BAD_REQUEST', `${problem}; do not cut a surrogate pair`);
  }
  if (Array.isArray(value)) {
    for (const item of value) checkNames(item);
  } else if (value && Object.getPrototypeOf(value) === Object.prototype) {
    for (const key in value) {
      checkNames(key);
      checkNames((value as Record<string, unknown>)[key]);
    }
  }
}
