/** The agent that uses the client library. */

import { address, arrive, expect, key, library, obey, PATIENCE, TARGET } from './orders.mjs';

const { App } = await import(`${library}/dist/src/index.js`);

async function connect() {
  const connected = new App('bench', { socket: address });
  await connected.start();
  return connected;
}

const app = await connect();
let copy; // for get

function count(message) {
  arrive(message.value);
}

function expectValues(holders, want) {
  expect(holders.filter(holder => holder.value).length, want);
}

function expectKey(mirror, wanted) {
  if (!mirror.value(wanted)) throw new Error(`the mirror lacks the key ${wanted}`);
}

async function follow(mirror) {
  for await (const changed of mirror.changes()) arrive(mirror.value(changed));
}

await obey({
  async serve(order) {
    const worker = await connect();
    await worker.handle(order.name, request => request.value);
  },
  async call(order) {
    const result = await app.call(order.name, order.value, { node: TARGET, timeout: PATIENCE });
    expectValues([result], 1);
  },
  async multicall(order) {
    const options = { excludeSelf: true, applications: 'all', timeout: PATIENCE };
    const results = await app.multicall(order.name, order.value, options);
    expect(results.replies.length, order.items);
  },
  register: (order, index) => app.handle(order.numbered(index), count),
  abcast: order => app.abcast(order.numbered(0), order.value, { excludeSelf: true }),
  subscribe: (order, index) => app.subscribe(order.numbered(index), count, { onGap: () => {} }),
  publish: order => app.publish(order.numbered(0), order.value),
  burst: order => app.publish(order.numbered(0), order.value, { noWait: true }),
  flush: () => app.flush({ timeout: PATIENCE }),
  async members(order) {
    const members = await app.members();
    expect(members.length, order.items);
  },
  put: (order, index) => app.bucket(order.name).put(...order.entry(index)),
  hold: (order, index) => app.bucket(order.name).hold(key(index), order.value),
  async get(order) {
    copy ??= await app.bucket(order.name).mirror();
    expectKey(copy, key(0));
  },
  async prefix(order) {
    expectValues(await app.bucket(order.name).entries({ prefix: key(0) }), 1);
  },
  async list(order) {
    expectValues(await app.bucket(order.name).entries(), order.items);
  },
  async mirror(order) {
    const reader = await connect();
    const mirror = await reader.bucket(order.name).mirror();
    for (let index = 0; index < order.items; index++) expectKey(mirror, key(index));
    await reader.close();
  },
  async watch(order) {
    void follow(await app.bucket(order.name).mirror());
  },
});
