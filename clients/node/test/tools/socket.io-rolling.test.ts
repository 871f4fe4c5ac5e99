/** The Socket.IO adapter in a whole deployment. Its servers send all the time, so only `make node-tools` runs it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { App } from '../../src/index.js';
import { Agent, Log, until } from '../helpers.js';
import { Child, Client } from '../socket.io/helpers.js';

const SERVER = new URL('../socket.io/server.js', import.meta.url);

/** Returns whether a client has the numbers of a sequence, or a gap after the last message before each missing one. */
function isCompleteOrTold(events: any[][], name: string, from: number, to: number): boolean {
  const gap = events.findLastIndex(([event]) => event === 'gap');
  let [last, at, told] = [0, -1, true];
  for (const [i, [, sequence, number]] of events.entries()) {
    if (sequence !== name) continue;
    assert.ok(number > last, `${name}: ${number} has arrived after ${last}`);
    if (number > Math.max(last, from) + 1 && last < to) told &&= gap > at;
    [last, at] = [number, i];
  }
  return told && (Math.max(last, from) >= to || gap > at);
}

test('during a rolling restart of all servers and sidecars, a client misses no message without a gap', async t => {
  interface Pod {
    agent: Agent;
    address: string;
    server: Child;
    client: Client;
    /** The client needs the numbers of each server after `from`, until `to`. */
    from: Map<Child, number>;
    to: Map<Child, number>;
  }
  const all: Pod[] = [];
  const running: Pod[] = [];
  /** Lets all servers send, and returns their last numbers. */
  const counts = async () => {
    const servers = running.map(pod => pod.server);
    return new Map(
      await Promise.all(servers.map(async s => [s, (await s.ask({ command: 'emit' })).count as number] as const)),
    );
  };
  const inRoom = (pod: Pod) => all.indexOf(pod) % 2 === 0; // the room is busy, and some servers have no member
  const numbers = (pod: Pod, name: string) => pod.client.events.filter(event => event[1] === name).map(e => e[2]);
  const start = async (name: string) => {
    const addresses = running.map(pod => pod.address);
    const agent = await Agent.start({}, addresses.length ? [{ kind: 'static', contacts: addresses }] : [], name);
    t.after(() => agent[Symbol.asyncDispose]());
    await using app = new App('test', { socket: agent.socket, logger: new Log() });
    await app.start();
    const address = (await app.status()).node.addresses[0] as string;
    const server = await Child.start(SERVER, agent.socket, 'rolling');
    t.after(() => server[Symbol.asyncDispose]());
    const client = await Client.connect(server.greeting.url, { rooms: all.length % 2 ? [] : ['room'] });
    t.after(() => client.socket.close());
    const pod = { agent, address, server, client, from: new Map(), to: new Map() };
    all.push(pod);
    running.push(pod);
    pod.from = await counts();
  };
  /** Waits until each client has a further number of each server, and a gap for each that it has missed. */
  const flowing = async () => {
    for (const [server, count] of await counts()) {
      for (const pod of running) {
        await until(() => (numbers(pod, `${server.process.pid} all`).at(-1) ?? 0) > count);
        pod.to.set(server, count);
      }
    }
    for (const pod of running) {
      for (const [server, to] of pod.to) {
        for (const kind of inRoom(pod) ? ['all', 'room'] : ['all']) {
          const name = `${server.process.pid} ${kind}`;
          await until(() => isCompleteOrTold(pod.client.events, name, pod.from.get(server) ?? 0, to));
        }
      }
    }
  };

  for (const name of ['a', 'b', 'c']) await start(name);
  for (const [i, name] of ['a', 'b', 'c'].entries()) {
    await flowing();
    const { server, agent } = running.shift() as Pod;
    // The sidecar stops after the server, or crashes while the server runs, or restarts first.
    if (i === 1) await agent.kill();
    if (i === 2) {
      await agent.kill('SIGTERM');
      await agent.start({}, [{ kind: 'static', contacts: running.map(pod => pod.address) }], name);
    }
    const { count } = await server.ask({ command: i === 1 ? 'pause' : 'close' });
    await server[Symbol.asyncDispose]();
    for (const pod of running) pod.to.set(server, count);
    await agent.kill('SIGTERM');
    await start(name);
  }
  await flowing();
});
