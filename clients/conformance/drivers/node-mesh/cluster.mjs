// A Mesh with the commands of `starling dev`.

import { createInterface } from 'node:readline';
import { App } from '../../../node/dist/src/index.js';
import { Mesh } from '../../../node/dist/src/testing/index.js';

const mesh = await Mesh.start({ nodes: 3, stateGroups: ['shop=2,3'] });
const nodes = numbers => numbers.split(',').map(number => `node-${number}`);
const commands = {
  kill: a => nodes(a).map(node => mesh.kill(node)),
  start: a => nodes(a).map(node => mesh.start(node)),
  cut: (a, b) => nodes(a).flatMap(x => nodes(b).map(y => mesh.cut(x, y))),
  heal: () => [mesh.heal()],
};

for (const [node, socket] of Object.entries(mesh.sockets)) {
  const app = new App('demo-app', { socket, logger: { warn() {}, error: console.error } });
  for (const method of ['demo.echo', 'demo.sleep']) await app.handle(method, request => request.payload);
  await app.start();
  console.log(`${node} STARLING_SOCKET=${socket}`);
}
process.stdout.write('> ');
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(' ');
  await Promise.all(commands[command](...words));
  process.stdout.write('> ');
}
await mesh.close();
process.exit();
