/** Compares a hit with lru-cache. Its fetch() also shares loads; its get() only looks, and reads the clock once a tick. */

import { LRUCache } from 'lru-cache';
import { App } from '../src/index.js';
import { Mesh } from '../src/testing/index.js';

const ROUNDS = 9;
const PASSES = 300;
const keys = Array.from({ length: 1000 }, (_, n) => `item-${n}`);

await using mesh = await Mesh.start({ nodes: 1 });
await using app = new App('bench', { socket: mesh.sockets['node-1'] as string });
const own = app.cache('hits', key => key);
await app.start();
const other = new LRUCache<string, string>({ max: 10_000, ttl: 300_000, fetchMethod: key => key });
for (const key of keys) await Promise.all([own.get(key), other.fetch(key)]);

const passes: Record<string, () => unknown> = {
  async 'Starling, await get()'() {
    for (const key of keys) await own.get(key);
  },
  async 'lru-cache, await fetch()'() {
    for (const key of keys) await other.fetch(key);
  },
  async 'lru-cache, await get()'() {
    for (const key of keys) await other.get(key);
  },
  'Starling, get()'() {
    for (const key of keys) void own.get(key);
  },
  'lru-cache, get()'() {
    for (const key of keys) other.get(key);
  },
};

const times = new Map(Object.keys(passes).map(name => [name, [] as number[]]));
for (let round = 0; round < ROUNDS; round++) {
  for (const [name, pass] of Object.entries(passes)) {
    await new Promise(setImmediate); // the lease arrives
    const began = performance.now();
    for (let i = 0; i < PASSES; i++) await pass();
    times.get(name)?.push(((performance.now() - began) * 1e6) / (PASSES * keys.length));
  }
}
for (const [name, all] of times) console.log(`${name}: ${all.toSorted((a, b) => a - b)[ROUNDS >> 1]?.toFixed(0)} ns`);
console.log(`loads: ${own.stats.loads}`);
