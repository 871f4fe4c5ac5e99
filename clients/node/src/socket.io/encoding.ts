/**
 * Turns the messages between Socket.IO servers into bytes: JSON, followed by the binary values that JSON cannot hold.
 *
 * A binary value is found by its path, not by a placeholder, so that no data of a client can be taken for one.
 */

import { types } from 'node:util';

/** Encodes the messages between servers in place of JSON. */
export interface Parser {
  encode(message: any): Uint8Array | ArrayBuffer | string;
  decode(data: Buffer): any;
}

export interface Encoded {
  /** Elements of an array: the message, the path and length of each binary value, and each Lossy value. */
  readonly json: string;
  readonly binaries: readonly Buffer[];
  /** Roughly the memory that it needs, in bytes. */
  readonly size: number;
}

type Path = (string | number)[];

/** A value that JSON changes: the time of a Date, which is null if that is invalid, or the text of NaN or Infinity. */
type Lossy = [Path, number | null | string];

/** Like encode(), with the parser of the application if there is one. */
export function encodeMessage(message: object, parser: Parser | undefined, exact: boolean): Encoded {
  const value = parser ? parser.encode(message) : message;
  return encode(typeof value === 'string' ? Buffer.from(value) : value, exact);
}

/**
 * Returns a copy of a message, because the application can change its data before it is sent.
 *
 * With `exact`, it keeps dates, NaN and Infinity, which clients with the msgpack parser can receive. The JSON also has
 * their usual form, for servers that read only that one.
 */
export function encode(message: unknown, exact = false): Encoded {
  const binaries: Buffer[] = [];
  const places: [Path, number][] = [];
  const lossy: Lossy[] = [];
  const extract = (value: any, path: Path): unknown => {
    value = plain(value, exact);
    if (exact && isLossy(value)) {
      lossy.push([path, typeof value === 'number' ? String(value) : value.getTime()]);
      return value;
    }
    if (typeof value !== 'object' || !value || types.isBoxedPrimitive(value)) return value;
    if (Array.isArray(value)) return value.map((item, i) => extract(item, [...path, i]));
    if (!isBinary(value)) {
      return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, extract(item, [...path, key])]));
    }
    const view = ArrayBuffer.isView(value) ? value : new Uint8Array(value);
    binaries.push(Buffer.from(new Uint8Array(view.buffer, view.byteOffset, view.byteLength)));
    places.push([path, view.byteLength]);
    return null;
  };
  const json = needsPaths(message, exact)
    ? JSON.stringify([extract(message, [0]), places, lossy]).slice(1, -1)
    : JSON.stringify(message);
  return { json, binaries, size: places.reduce((sum, place) => sum + place[1], json.length + 64) };
}

/** A Date whose toJSON the application has replaced is not lossy: clients must get what that returns. */
function isLossy(value: any): value is Date | number {
  if (typeof value === 'number') return !Number.isFinite(value);
  return typeof value === 'object' && value?.toJSON === Date.prototype.toJSON && types.isDate(value);
}

function isBinary(value: unknown): value is ArrayBufferView | ArrayBufferLike {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

function plain(value: any, exact: boolean): any {
  const converts = typeof value?.toJSON === 'function' && !isBinary(value) && !(exact && isLossy(value));
  return converts ? value.toJSON() : value;
}

function needsPaths(value: any, exact: boolean): boolean {
  if (typeof value === 'object') value = plain(value, exact);
  if (exact && isLossy(value)) return true;
  if (typeof value !== 'object' || !value) return false;
  if (isBinary(value)) return true;
  return (Array.isArray(value) ? value : Object.values(value)).some(item => needsPaths(item, exact));
}

/** A message with its place among those of its sender. streams.ts explains the numbers. */
export interface Numbered<T> {
  readonly number: number;
  readonly previous: number;
  readonly after: number | Record<string, number>;
  readonly message: T;
}

export function pack(all: Numbered<Encoded>[]): Buffer {
  const items = all.map(m => `[${m.number},${m.previous},${JSON.stringify(m.after)},${m.message.json}]`);
  const json = Buffer.from(`....[${items.join()}]`);
  json.writeUInt32BE(json.length);
  const binaries = all.flatMap(m => m.message.binaries);
  return binaries.length ? Buffer.concat([json, ...binaries]) : json;
}

export function unpack(data: Buffer): Numbered<unknown>[] {
  let offset = data.readUInt32BE();
  const items: any[][] = JSON.parse(data.toString('utf8', 4, offset));
  return items.map(([number, previous, after, message, places = [], lossy = []]) => {
    const root = [message];
    for (const [path, length] of places as [Path, number][]) {
      replace(root, path, Buffer.from(data.subarray(offset, offset + length)));
      offset += length;
    }
    for (const [path, value] of lossy as Lossy[]) {
      replace(root, path, typeof value === 'string' ? Number(value) : new Date(value ?? Number.NaN));
    }
    return { number, previous, after, message: root[0] };
  });
}

function replace(root: unknown[], path: Path, replacement: unknown): void {
  const parent = path.reduce((value: any, key, i) => {
    if (!Object.hasOwn(value, key)) throw new Error('the path of a binary value is invalid');
    return i < path.length - 1 ? value[key] : value;
  }, root);
  parent[path.at(-1) as string] = replacement;
}
