// Starts three instances of the chat, each with a sidecar, and kills or starts one on request.

import { fork } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Sidecars } from '@starlingmesh/client/testing';

const sidecars = await Sidecars.start({ nodes: 3 });
const running = new Map();
const ports = new Map();

async function start(node) {
  const env = { ...process.env, STARLING_SOCKET: sidecars.sockets[node], PORT: ports.get(node) ?? 0 };
  const instance = fork(`${import.meta.dirname}/server.js`, { env, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  running.set(node, instance);
  const [{ port }] = await once(instance, 'message');
  ports.set(node, port);
  return `${node}  http://127.0.0.1:${port}`;
}

console.log((await Promise.all(Object.keys(sidecars.sockets).map(start))).join('\n'));
console.log('\nOpen each address in a browser. Then enter "kill 2", "start 2" or "quit".');

for await (const line of createInterface({ input: process.stdin })) {
  const [command, number] = line.trim().split(/\s+/);
  const node = `node-${number}`;
  if (command === 'quit') break;
  if (command === 'kill' && running.has(node)) {
    running.get(node).kill('SIGKILL');
    running.delete(node);
    await sidecars.kill(node);
    console.log(`killed ${node} and its sidecar`);
  } else if (command === 'start' && ports.has(node) && !running.has(node)) {
    await sidecars.start(node);
    console.log(await start(node));
  } else {
    console.log(`Enter "kill N", "start N" or "quit". Running: ${[...running.keys()].sort().join(', ') || 'none'}`);
  }
}

for (const instance of running.values()) instance.kill();
await sidecars.close();
process.exit();
