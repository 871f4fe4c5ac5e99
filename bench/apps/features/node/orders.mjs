/**
 * What the agents in Node share. They obey the orders that bench/features/order.go describes.
 *
 * The arguments of an agent are its address and the directory of the client library. An agent is an object with a
 * function for each operation, which gets the order and the index.
 */

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

export const [address, library] = process.argv.slice(2);

/** Loads a package that is installed with the client library. */
export const require = createRequire(`${library}/package.json`);

export const TARGET = 'node-1';
const VERSIONS = 2;

/** The limit of each wait for a sidecar or server, in milliseconds. */
export const PATIENCE = 30_000;

const values = new Map();

/** Returns the versions of a value. Its records have a Date, like those from a database driver. */
function read(file) {
  if (!values.has(file)) {
    const versions = Array.from({ length: VERSIONS }, (_, version) => {
      const records = JSON.parse(readFileSync(`${file}.${version}.json`, 'utf8'));
      return records.map(record => ({ ...record, created: new Date(record.created) }));
    });
    values.set(file, versions);
  }
  return values.get(file);
}

export function key(index) {
  return `k${index}`;
}

export function expect(got, want) {
  if (got !== want) throw new Error(`got ${got} results, want ${want}`);
}

class Order {
  constructor(line) {
    const [operation, name, file, first, count, items] = line.split(' ');
    this.operation = operation;
    this.name = name;
    this.versions = read(file);
    this.value = this.versions[0];
    this.first = Number(first);
    this.count = Number(count);
    this.items = Number(items);
  }

  numbered(index) {
    return `${this.name}.${index}`;
  }

  /** Returns the key and the value that a put writes. */
  entry(index) {
    return [key(index % this.items), this.versions[Math.floor(index / this.items) % VERSIONS]];
  }
}

/** The number of messages and changes that no order has awaited yet. */
let arrivals = 0;

export function arrive(_decoded) {
  arrivals++;
}

/** Obeys orders until the input ends. An exception ends the agent, and the benchmark prints it. */
export async function obey(agent) {
  for await (const line of createInterface({ input: process.stdin })) {
    const order = new Order(line);
    if (order.operation === 'await') {
      while (arrivals < order.count) await sleep(2);
      arrivals -= order.count;
    } else {
      for (let index = order.first; index < order.first + order.count; index++) {
        await agent[order.operation](order, index);
      }
    }
    console.log('{}');
  }
}
