/** The agent that uses Redis, like ../redis.go. */

import { address, arrive, expect, key, obey, require } from './orders.mjs';

const { Redis } = require('ioredis');

const server = new Redis(`redis://${address}`);

async function list(order) {
  const entries = await server.hgetall(order.name);
  const values = Object.values(entries).map(text => JSON.parse(text));
  expect(values.length, order.items);
  return values;
}

/** Subscribes to the changes on a new connection. */
async function subscribe(order) {
  const changes = server.duplicate();
  await changes.subscribe(order.name);
  return changes;
}

await obey({
  async put(order, index) {
    const [written, value] = order.entry(index);
    const text = JSON.stringify(value);
    await server.pipeline().hset(order.name, written, text).publish(order.name, text).exec();
  },
  async get(order) {
    JSON.parse(await server.hget(order.name, key(0)));
  },
  async prefix(order) {
    const [, pair] = await server.hscan(order.name, 0, 'MATCH', `${key(0)}*`, 'COUNT', 2 * order.items);
    expect(pair.length / 2, 1);
    JSON.parse(pair[1]);
  },
  list,
  async mirror(order) {
    const changes = await subscribe(order);
    await list(order);
    changes.disconnect();
  },
  async watch(order) {
    const changes = await subscribe(order);
    changes.on('message', (_, text) => arrive(JSON.parse(text)));
    for (const value of await list(order)) arrive(value);
  },
});
