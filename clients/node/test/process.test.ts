/** Programs in processes of their own, with a real sidecar. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Agent, until } from './helpers.js';

const node = 'node-1';

for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  test(`run() ends with ${signal}, also while it waits for the sidecar`, async () => {
    await using agent = await Agent.start();
    const text = `const app = new App(); setImmediate(() => app.status().then(() => console.log('ready'), () => {})); await app.run();`;
    using serving = await agent.run(text);
    await serving.says('ready');
    await serving.stop(signal);
    await agent.kill();
    using waiting = await agent.run(text);
    await waiting.says('cannot connect to a sidecar');
    await waiting.stop(signal);
  });
}

for (const second of ['SIGTERM', 'SIGINT'] as const) {
  test(`${second} ${second === 'SIGINT' ? 'interrupts' : 'does not interrupt'} the close of run()`, async () => {
    await using agent = await Agent.start();
    await using app = await agent.started();
    using program = await agent.run(`
      const app = new App();
      const close = app.close.bind(app);
      app.close = () => (console.log('closing'), close({ timeout: Infinity }));
      app.handle('work', () => new Promise(done => { process.once('SIGUSR2', () => done('done')); console.log('working'); }));
      process.on('SIGHUP', () => console.log('still here'));
      await app.run();`);
    const call = app.call('work', 1, { node, timeout: Infinity, retry: 'if_not_executed' });
    await program.says('working');
    program.process.kill('SIGTERM');
    await program.says('closing');
    program.process.kill(second);
    if (second === 'SIGINT') {
      assert.deepEqual(await program.ended, [null, 'SIGINT']);
      assert.equal((await call).ok, false);
      return;
    }
    program.process.kill('SIGHUP');
    await program.says('still here');
    await program.stop('SIGUSR2');
    assert.equal((await call).value, 'done');
  });
}

test('a process exits although a handler hangs, after the code that follows run()', async () => {
  await using agent = await Agent.start();
  await using app = await agent.started();
  using program = await agent.run(`
    const app = new App();
    app.handle('hang', () => new Promise(() => { setInterval(() => {}, 1000); console.log('hanging'); }));
    await app.run();
    console.log('cleaned up');`);
  const call = app.call('hang', 1, { node, timeout: Infinity, retry: 'if_not_executed' });
  await program.says('hanging');
  await program.stop();
  assert.match(program.output, /cleaned up\n.*exiting although a handler/);
  assert.equal((await call).verdict, 'handler_gone');
});

test('run() ends when the app is closed, and with its signal', async () => {
  await using agent = await Agent.start();
  const app = agent.app();
  const stop = new AbortController();
  for (const end of [() => app.close(), () => stop.abort()]) {
    const running = app.run({ signal: stop.signal });
    await app.status();
    await Promise.all([end(), running]);
    await assert.rejects(app.status(), { code: 'NOT_RUNNING' });
  }
});

test('workers of the module cluster exit when they are disconnected or terminated', async () => {
  await using agent = await Agent.start();
  using program = await agent.run(`
    import cluster from 'node:cluster';
    import { once } from 'node:events';
    const app = new App();
    if (cluster.isWorker) {
      app.handle('id', () => cluster.worker.id);
      process.on('message', () => {});
      await app.run();
    } else {
      const workers = [cluster.fork(), cluster.fork()];
      await app.start();
      while ((await app.multicall('id', 0)).filter(r => r.ok).length < 2) await new Promise(r => setTimeout(r, 20));
      workers[0].disconnect();
      workers[1].process.kill('SIGTERM');
      console.log(JSON.stringify(await Promise.all(workers.map(worker => once(worker, 'exit')))));
      await app.close();
    }`);
  await program.ended;
  assert.equal(program.output, '[[0,null],[0,null]]\n');
});

test('a worker thread keeps its role while the main thread is busy, and loses it when it is terminated', async () => {
  await using agent = await Agent.start();
  using program = await agent.run(`
    import { once } from 'node:events';
    import { isMainThread, parentPort, Worker } from 'node:worker_threads';
    const app = new App();
    await app.start();
    if (isMainThread) {
      const worker = new Worker(new URL(import.meta.url));
      await once(worker, 'message');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3500);
      console.log((await app.call('leads', 0, { node: 'node-1' })).value);
      await worker.terminate();
      console.log(await app.lead('role', () => 'main leads'));
      await app.close();
    } else {
      await app.lead('role', async lost => {
        await app.handle('leads', () => (lost.aborted ? 'lost' : 'worker leads'));
        parentPort.postMessage('leading');
        await once(lost, 'abort');
      });
    }`);
  await program.ended;
  assert.equal(program.output, 'worker leads\nmain leads\n');
});

test('run() waits for its sidecar without a limit, unless it has a timeout', async t => {
  await using agent = await Agent.start();
  await agent.kill();
  await assert.rejects(agent.app().run({ timeout: 10 }), { code: /NO_SIDECAR|NO_RESPONSE/ });
  const app = agent.app();
  const start = t.mock.method(app, 'start');
  const running = app.run();
  await agent.start();
  await until(() => app.node.name);
  await app.close();
  await running;
  assert.equal(start.mock.calls[0]?.arguments[0]?.timeout, Infinity);
});
