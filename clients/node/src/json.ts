/** JSON that never changes a value silently. */

import { randomUUID } from 'node:crypto';
import { types } from 'node:util';

/** Values that are nested deeper are checked for cycles. */
const PLAIN_DEPTH = 64;

/**
 * Returns the JSON of a value, or throws a TypeError if the value would arrive as another one.
 *
 * As JSON.stringify does, it calls toJSON, and omits properties that are undefined or functions.
 */
export function stringify(value: unknown): string {
  return isPlain(value, PLAIN_DEPTH) ? JSON.stringify(value) : write(convert(value, ''), 'the value', new Set());
}

/** Returns whether JSON.stringify, which is several times faster than write(), is exact for a value. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Math.abs(value) <= Number.MAX_SAFE_INTEGER && !Object.is(value, -0);
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true;
  if (typeof value !== 'object' || !depth || 'toJSON' in value) return false;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) if (!isPlain(value[i], depth - 1)) return false;
    return true;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) {
    const property = (value as Record<string, unknown>)[key];
    if (property !== undefined && !isPlain(property, depth - 1)) return false;
  }
  return true;
}

/** Returns what stands for a value in JSON. */
function convert(value: any, key: string): unknown {
  if (ArrayBuffer.isView(value) || (types.isDate(value) && Number.isNaN(value.getTime()))) return value;
  if (typeof value?.toJSON === 'function') return value.toJSON(key);
  return types.isBoxedPrimitive(value) ? value.valueOf() : value;
}

function write(value: unknown, path: string, parents: Set<unknown>): string {
  const problem = parents.has(value) ? 'it contains itself' : problemOf(value);
  if (problem) throw new TypeError(`JSON cannot encode ${path}: ${problem}`);
  if (typeof value === 'bigint') return String(value);
  if (Object.is(value, -0)) return '-0';
  // Such a number is rounded. Digits alone would claim that it is an exact integer.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  parents.add(value);
  const parts: string[] = [];
  if (Array.isArray(value)) {
    for (const [i, item] of value.entries()) parts.push(write(convert(item, String(i)), `${path}[${i}]`, parents));
  } else {
    for (const [key, property] of Object.entries(value)) {
      const converted = convert(property, key);
      if (converted === undefined || typeof converted === 'function') continue;
      parts.push(`${JSON.stringify(key)}:${write(converted, `${path}.${key}`, parents)}`);
    }
  }
  parents.delete(value);
  return Array.isArray(value) ? `[${parts}]` : `{${parts}}`;
}

/** Returns why JSON cannot represent a value, without regard to its contents. */
function problemOf(value: unknown): string | false {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return false;
    case 'number':
      return !Number.isFinite(value) && `it is ${value}; use null or a string`;
    case 'bigint':
      return Number.isSafeInteger(Number(value)) && 'a BigInt below 2^53 would arrive as a number; use Number()';
    case 'object':
      break;
    default:
      return `its type is ${typeof value}`;
  }
  if (value === null || Array.isArray(value)) return false;
  if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) {
    return 'it is binary data; send that as the whole value, or as a base64 string';
  }
  if (types.isDate(value)) return 'it is an invalid Date';
  const kind = Object.prototype.toString.call(value).slice('[object '.length, -1);
  const special = kind !== 'Object' || Symbol.iterator in value;
  const hidden =
    kind === 'Error' || types.isMap(value) || types.isSet(value) || (special && !Object.keys(value).length);
  return hidden && `the content of this ${kind} would be lost; use an array or a plain object`;
}

const MAY_BE_LARGE = /(?<![\d.])\d{16}|\d[eE]\+?\d{3}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like JSON.parse, but an integer that a number cannot hold exactly becomes a BigInt. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!MAY_BE_LARGE.test(text)) return value;
  const mark = randomUUID(); // in Node 20, a reviver does not get the digits, so they pass as a string
  const marked = text.replace(STRING_OR_NUMBER, token => {
    if (token[0] === '"' || Math.abs(Number(token)) <= Number.MAX_SAFE_INTEGER) return token;
    if (/^-?\d+$/.test(token)) return `"${mark}${token}"`;
    if (Number.isFinite(Number(token))) return token;
    throw new RangeError(`the JSON number ${token.slice(0, 40)} is too large; read payload.data instead`);
  });
  if (marked.length === text.length) return value;
  return JSON.parse(marked, (_, v) => (typeof v === 'string' && v.startsWith(mark) ? BigInt(v.slice(mark.length)) : v));
}
