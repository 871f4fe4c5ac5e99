/** The agent that uses NATS, like ../nats.go. */

import { address, arrive, obey, PATIENCE, require } from './orders.mjs';

const nats = require('@nats-io/transport-node');

function connect() {
  return nats.connect({ servers: address, tls: { rejectUnauthorized: true } });
}

function encode(value) {
  return Buffer.from(JSON.stringify(value));
}

const connection = await connect();
const inbox = nats.createInbox();
const replies = connection.subscribe(inbox)[Symbol.asyncIterator]();

async function subscribe(order, index) {
  connection.subscribe(order.numbered(index), { callback: (_, message) => arrive(message.json()) });
  await connection.flush();
}

function burst(order) {
  connection.publish(order.numbered(0), encode(order.value));
}

async function publish(order) {
  burst(order);
  await connection.flush();
}

await obey({
  async serve(order) {
    const worker = await connect();
    worker.subscribe(order.name, { callback: (_, message) => message.respond(encode(message.json())) });
    await worker.flush();
  },
  async call(order) {
    const reply = await connection.request(order.name, encode(order.value), { timeout: PATIENCE });
    reply.json();
  },
  async multicall(order) {
    connection.publish(order.name, encode(order.value), { reply: inbox });
    for (let i = 0; i < order.items; i++) {
      const next = await replies.next();
      next.value.json();
    }
  },
  register: subscribe,
  abcast: publish,
  subscribe,
  publish,
  burst,
  flush: () => connection.flush(),
});
