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
  /** One or two elements of an array: the message, and the path and length of each binary value. */
  readonly json: string;
  readonly binaries: readonly Buffer[];
  /** Roughly the memory that it needs, in bytes. */
  readonly size: number;
}

type Path = (string | number)[];

/** Returns a copy of a message, because the application can change its data before it is sent. */
export function encode(message: unknown): Encoded {
  const binaries: Buffer[] = [];
  const places: [Path, number][] = [];
  const extract = (value: any, path: Path): unknown => {
    value = plain(value);
    if (typeof value !== 'object' || !value) return value;
    if (Array.isArray(value)) return value.map((item, i) => extract(item, [...path, i]));
    if (!isBinary(value)) {
      return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, extract(item, [...path, key])]));
    }
    const view = ArrayBuffer.isView(value) ? value : new Uint8Array(value);
    binaries.push(Buffer.from(new Uint8Array(view.buffer, view.byteOffset, view.byteLength)));
    places.push([path, view.byteLength]);
    return null;
  };
  const json = hasBinary(message)
    ? `${JSON.stringify(extract(message, [0]))},${JSON.stringify(places)}`
    : JSON.stringify(message);
  return { json, binaries, size: places.reduce((sum, place) => sum + place[1], json.length + 64) };
}

function isBinary(value: unknown): value is ArrayBufferView | ArrayBufferLike {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

function plain(value: any): any {
  return typeof value?.toJSON === 'function' && !isBinary(value) ? value.toJSON() : value;
}

function hasBinary(value: any): boolean {
  if (typeof value !== 'object' || !value) return false;
  value = plain(value);
  if (Array.isArray(value)) return value.some(hasBinary);
  if (typeof value !== 'object' || !value) return false;
  return isBinary(value) || Object.values(value).some(hasBinary);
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
  return JSON.parse(data.toString('utf8', 4, offset)).map(([number, previous, after, message, places]: any[]) => {
    const root = [message];
    for (const [path, length] of (places ?? []) as [Path, number][]) {
      const parent = path.reduce((value: any, key, i) => {
        if (!Object.hasOwn(value, key)) throw new Error('the path of a binary value is invalid');
        return i < path.length - 1 ? value[key] : value;
      }, root);
      parent[path.at(-1) as string] = Buffer.from(data.subarray(offset, offset + length));
      offset += length;
    }
    return { number, previous, after, message: root[0] };
  });
}
