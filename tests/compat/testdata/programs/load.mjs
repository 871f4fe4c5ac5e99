// Calls all nodes, publishes a message and writes an entry, again and again. rolling_test.go explains the output.

import { setTimeout } from 'node:timers/promises';
import { App } from '@starlingmesh/client';

const app = new App();
app.handle('note', request => console.log('ran', request.value));
app.subscribe('news', event => console.log('received', event.value), { onGap: () => console.log('gap') });
await app.start();

async function call(id) {
  for (const result of await app.multicall('note', id, { timeout: 60_000 })) console.log(result.verdict, id, result.node);
}

for (let round = 1; ; round++) {
  const id = `${process.env.LOAD_NAME}:${round}`;
  const report = (step, action) => action.then(() => console.log(step, id), error => console.log('failed', id, error.message));
  await report('called', call(id));
  await report('published', app.publish('news', id));
  await report('wrote', app.bucket('rounds').put(id, 'x'));
  console.log('finished', id);
  await setTimeout(200);
}
