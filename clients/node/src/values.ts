/** The settings of this process for values that JSON cannot represent exactly. */

import { shareValue } from './copies.js';
import { warnOfUnknown } from './slips.js';

export interface ValueOptions {
  /**
   * Throw an error instead of changing a value, for example NaN to null. With false, a change causes a warning. By
   * default, encoding is strict and decoding is not, so that each stored value opens.
   */
  strict?: boolean;
  /**
   * The type of received integers from 2^53. With "number", they are rounded as by JSON.parse. The default is the
   * environment variable STARLING_LARGE_INTEGERS, and then "bigint".
   */
  largeIntegers?: 'bigint' | 'number';
}

export const settings = shareValue('settings', () => ({
  strict: undefined as boolean | undefined,
  bigInts: meansBigInts(process.env.STARLING_LARGE_INTEGERS || 'bigint'),
  log: console as Pick<Console, 'warn'>,
}));

function meansBigInts(largeIntegers: string): boolean {
  if (largeIntegers !== 'bigint' && largeIntegers !== 'number') {
    throw new TypeError(`largeIntegers and STARLING_LARGE_INTEGERS must be bigint or number, not ${largeIntegers}`);
  }
  return largeIntegers === 'bigint';
}

/** Sets how all apps of this process encode and decode values. Options that are not given stay as they are. */
export function configureValues(options: ValueOptions): void {
  const { strict, largeIntegers } = warnOfUnknown(settings.log, 'configureValues', options);
  if (largeIntegers !== undefined) settings.bigInts = meansBigInts(largeIntegers);
  settings.strict = strict ?? settings.strict;
}

const warned = new Set<string>();

/**
 * Reports that the value at a place changes: with an error in strict mode, and otherwise with one warning for each
 * change. The text of a change must not contain data, so that their number is limited.
 */
export function changed(
  step: 'encoding' | 'decoding',
  place: string,
  change: string,
  refuse: (message: string) => Error,
): void {
  if (settings.strict ?? step === 'encoding') throw refuse(`${place}: ${change}`);
  if (warned.has(change)) return;
  warned.add(change);
  settings.log.warn(`starling: ${place}: ${change}; configureValues({ strict: true }) makes this an error`);
}
