/**
 * The examples of README.md have correct types and do what the page claims, in an empty folder with the package that
 * `npm pack` writes. It needs the program `starling` in the PATH.
 */

import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { App } from '../src/index.js';
import { Sidecars } from '../src/testing/index.js';
import { childEnv, Program, until } from './helpers.js';

const run = promisify(execFile);
const packageFolder = new URL('../..', import.meta.url).pathname;
const readme = await readFile(join(packageFolder, 'README.md'), 'utf8');
const frameworks = await readFile(join(packageFolder, '../../docs/how-to/use-web-frameworks.md'), 'utf8');
const guide = await readFile(join(packageFolder, '../../docs/how-to/call-every-instance.md'), 'utf8');
const page = readme + frameworks + guide.replace(/<!-- file: (\S+) -->\n```js/g, '```js $1');
let folder: string;

/** What the snippets of the page use. */
const PRELUDE = `
import { App, AppError } from '@starlingmesh/client';
const app = new App();
/** @type {Map<string, number>} */
const cache = new Map();
/** @type {(id: string, options: { signal: AbortSignal }) => Promise<{ name: string } | undefined>} */
const findUser = async () => undefined;
const createReport = async () => {};
`;

/**
 * Unpacks the package, which is already built. It links only what the package declares and the examples import, so
 * that it needs no registry. The tests in tools use `npm install`.
 */
async function install(): Promise<void> {
  const manifest = JSON.parse(await readFile(join(packageFolder, 'package.json'), 'utf8'));
  const target = join(folder, 'node_modules', manifest.name);
  await mkdir(target, { recursive: true });
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: packageFolder });
  await run('tar', ['-xzf', join(folder, `starlingmesh-client-${manifest.version}.tgz`), '--strip-components=1'], {
    cwd: target,
  });
  for (const name of [...Object.keys(manifest.dependencies), 'express', '@types/express', '@types/node']) {
    const link = join(folder, 'node_modules', name);
    await mkdir(dirname(link), { recursive: true });
    await symlink(join(packageFolder, 'node_modules', name), link);
  }
}

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'starlingmesh-'));
  await install();
  for (const [, name, text] of page.matchAll(/```js (\S+)\n(.*?)```/gs)) {
    await writeFile(join(folder, name as string), text as string);
  }
  await writeFile(join(folder, 'discount'), '5');
  const snippets = [...page.matchAll(/```js\n(.*?)```/gs)].map(m => m[1]);
  await writeFile(join(folder, 'snippets.mjs'), PRELUDE + snippets.join('\n'));
});

after(() => rm(folder, { recursive: true }));

/** Starts an example with the sidecar at a socket. */
function start(name: string, socket: string | undefined, env = {}): ChildProcess {
  const options = { cwd: folder, env: { ...childEnv(), STARLING_SOCKET: socket, ...env } };
  return spawn('node', [name], { ...options, stdio: ['ignore', 'pipe', 'inherit'] });
}

/** Starts a web server that prints its port. The timer keeps its process alive, as the channel to PM2 does. */
function startServer(name: string, socket: string | undefined): Program {
  const text = `
    import { Server } from 'node:net';
    const { listen } = Server.prototype;
    Server.prototype.listen = function (...args) {
      return listen.apply(this.once('listening', () => console.log('port ' + this.address().port)), args);
    };
    setInterval(() => {}, 60_000);
    await import('./${name}');`;
  return new Program(['--input-type=module', '-e', text], { STARLING_SOCKET: socket, PORT: '0' }, folder);
}

async function stop(child: ChildProcess): Promise<void> {
  const ended = once(child, 'exit');
  child.kill('SIGTERM');
  assert.deepEqual(await ended, [0, null]);
}

test('the types are correct', async () => {
  const tsc = join(packageFolder, 'node_modules/.bin/tsc');
  const options =
    '--noEmit --allowJs --checkJs --strict --noImplicitAny false --module nodenext --target es2022 --types node';
  const files = ['shop.mjs', 'report.mjs', 'blocked.mjs', 'web.mjs', 'workers.mjs', 'shop.test.mjs', 'snippets.mjs'];
  files.push('server.mjs', 'mesh.mjs', 'cluster.mjs');
  const checked = await run(tsc, [...options.split(' '), ...files], { cwd: folder }).catch(error => error);
  assert.equal(checked.stdout, '');
});

test('the report prints what the page shows, with real sidecars', async () => {
  await using cluster = await Sidecars.start({ nodes: 3 });
  await using app = new App('test', { socket: cluster.sockets['node-3'] as string });
  await app.start();
  const shops = ['node-1', 'node-2'].map(node => start('shop.mjs', cluster.sockets[node]));
  // After a failure, they would keep this process alive.
  using _ = { [Symbol.dispose]: () => void shops.map(shop => shop.kill()) };
  while ((await app.members({ serving: 'shop.price' })).length < 2) {
    await sleep(50);
    assert.deepEqual(
      shops.map(shop => shop.exitCode),
      [null, null],
    );
  }
  const env = { ...process.env, STARLING_SOCKET: cluster.sockets['node-1'] };
  const report = await run('node', ['report.mjs'], { cwd: folder, env });
  assert.equal(report.stdout, page.match(/```output report.mjs\n(.*?)```/s)?.[1]);
  for (const shop of shops) await stop(shop);
});

test('real sidecars can be cut off, killed and started again', async () => {
  await using cluster = await Sidecars.start({ nodes: 2 });
  await using app = new App('test', { socket: cluster.sockets['node-1'] as string });
  await app.start();
  const becomes = async (count: number) => {
    while ((await app.members()).length !== count) await sleep(50);
  };
  await app.waitForPeers(2);
  await cluster.cut('node-1', 'node-2');
  await becomes(1);
  await cluster.heal();
  await becomes(2);
  await cluster.kill('node-2');
  await becomes(1);
  await cluster.start('node-2');
  await becomes(2);
});

test('the web service counts the requests of all workers of the module cluster', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const text = `
    import cluster from 'node:cluster';
    import './workers.mjs';
    cluster.on('listening', (_, { port }) => console.log('port ' + port));`;
  await writeFile(join(folder, 'any-port.mjs'), text);
  using web = new Program(['any-port.mjs'], { STARLING_SOCKET: cluster.sockets['node-1'], PORT: '0' }, folder);
  await web.says('ready', 2);
  await web.says('port');
  const port = web.output.match(/port (\d+)/)?.[1];
  await using app = new App('test', { socket: cluster.sockets['node-1'] as string });
  await app.start();
  await until(async () => (await app.multicall('web.served')).filter(r => r.ok).length === 2);
  for (const total of [1, 2, 3, 4]) {
    const response = await fetch(`http://127.0.0.1:${port}/served`, { headers: { connection: 'close' } });
    assert.deepEqual(await response.json(), { total, missing: 0, complete: true });
  }
  await web.stop();
});

test('the total of the web service is incomplete if an instance is left out', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const text = `
    import { App, Payload, Result, Results } from '@starlingmesh/client';
    const workers = [2, 3].map(count => new Result('node-1', 'replied', 'yes', '', Payload.of(count)));
    const results = new Results(workers, [], undefined, 'unknown', [], { leftOut: ['node-2'], leftOutCount: 1 });
    App.prototype.multicall = async () => results;
    await import('./web.mjs');`;
  await writeFile(join(folder, 'left-out.mjs'), text);
  using web = startServer('left-out.mjs', cluster.sockets['node-1']);
  await web.says('ready');
  const url = `http://127.0.0.1:${web.output.match(/port (\d+)/)?.[1]}/served`;
  const response = await fetch(url, { headers: { connection: 'close' } });
  assert.deepEqual(await response.json(), { total: 5, missing: 0, complete: false });
  await web.stop();
});

test('the web service starts without a sidecar, and stops under load without losing a call', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const late = join(folder, 'late');
  using web = startServer('web.mjs', late);
  await web.says('ready');
  const url = `http://127.0.0.1:${web.output.match(/port (\d+)/)?.[1]}/sale`;
  const sale = async () => (await fetch(url, { headers: { connection: 'close' } })).text();
  assert.equal(await sale(), 'off');
  const served = await fetch(url.replace('/sale', '/served'), { headers: { connection: 'close' } });
  assert.deepEqual(await served.json(), { total: 0, missing: 1, complete: false });
  await using other = new App('other', { socket: cluster.sockets['node-1'] as string });
  await other.handle('web.served', () => 0);
  await other.start();
  await other.bucket('flags').put('sale', 'on');
  await symlink(cluster.sockets['node-1'] as string, late);
  await until(async () => (await sale()) === 'on');
  await until(async () => (await other.bucket('services').entries()).length);
  await until(async () => (await other.bucket('starling.leader').entries()).length);
  const stopped = web.stop();
  while (web.process.exitCode === null && !web.process.signalCode) {
    assert.equal((await other.call('web.served', undefined, { node: 'node-1' })).verdict, 'replied');
  }
  await stopped;
});

test('each web server closes on SIGINT, which PM2 sends', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  for (const name of ['web.mjs', 'server.mjs']) {
    using server = startServer(name, cluster.sockets['node-1']);
    await server.says('port');
    await server.stop('SIGINT');
  }
});

test('the cache becomes fresh after the writer or the reader had no sidecar', async () => {
  await using cluster = await Sidecars.start({ nodes: 2 });
  await mkdir(join(folder, 'prices'));
  using writer = startServer('server.mjs', cluster.sockets['node-1']);
  using reader = startServer('server.mjs', cluster.sockets['node-2']);
  const request = async (server: Program, options = {}) => {
    await server.says('port');
    const url = `http://127.0.0.1:${server.output.match(/port (\d+)/)?.[1]}/apple`;
    return (await fetch(url, { ...options, headers: { connection: 'close' } })).text();
  };
  const write = async (body: string) => assert.equal(await request(writer, { method: 'PUT', body }), body);

  for (const price of ['10', '11']) {
    await write(price);
    await until(async () => (await request(reader)) === price);
  }

  for (const [node, price] of Object.entries({ 'node-1': '12', 'node-2': '13' })) {
    await cluster.kill(node);
    await write(price);
    await cluster.start(node);
    await until(async () => (await request(reader)) === price);
  }
  await Promise.all([writer.stop(), reader.stop()]);
});

test('the module for Next.js serves with one app, even if it runs twice', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const text = `
    await import('./mesh.mjs?old');
    const { mesh } = await import('./mesh.mjs?edited');
    const options = { applications: 'all', retry: 'if_not_executed', timeout: Infinity };
    console.log('apps: ' + (await mesh.multicall('web.pid', undefined, options)).replies.length);`;
  const env = { STARLING_SOCKET: cluster.sockets['node-1'] };
  using program = new Program(['--input-type=module', '-e', text], env, folder);
  await program.says('apps: ');
  assert.match(program.output, /apps: 1$/m);
});

test('the example for a role survives close()', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const text = `
    import { App } from '@starlingmesh/client';
    const app = new App();
    await app.start();
    const createReport = () => app.close();
    ${page.match(/^await app\.lead\(.*?(?=```)/ms)?.[0]}
    console.log('ended');`;
  using program = new Program(
    ['--input-type=module', '-e', text],
    { STARLING_SOCKET: cluster.sockets['node-1'] },
    folder,
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], 'ended\n']);
});

test('the first example serves in a worker thread, and CommonJS can require the library', async () => {
  await using cluster = await Sidecars.start({ nodes: 1 });
  const text = `
    const worker = new (require('node:worker_threads').Worker)('./shop.mjs');
    Promise.resolve(require('@starlingmesh/client')).then(async ({ App }) => {
      const app = new App();
      await app.start();
      const options = { node: 'node-1', retry: 'if_not_executed', timeout: Infinity };
      console.log((await app.call('shop.price', 'pear', options)).value);
      await Promise.all([app.close(), worker.terminate()]);
    });`;
  using program = new Program(['-e', text], { STARLING_SOCKET: cluster.sockets['node-1'] }, folder);
  assert.deepEqual([await program.ended, program.output], [[0, null], '60\n']);
});

test('Sidecars finds a binary in node_modules that is not in the PATH', async () => {
  const bin = join(folder, 'project/node_modules/.bin');
  await mkdir(bin, { recursive: true });
  await run('sh', ['-c', 'ln -s "$(command -v starling)" .'], { cwd: bin });
  const text = `
    import { Sidecars } from '@starlingmesh/client/testing';
    const cluster = await Sidecars.start({ nodes: 1 });
    console.log(Object.keys(cluster.sockets).join());
    await cluster.close();
    await cluster.close();`;
  using program = new Program(['--input-type=module', '-e', text], { PATH: '' }, join(folder, 'project'));
  assert.deepEqual([await program.ended, program.output], [[0, null], 'node-1\n']);
});

test('the example for topics loads its state from the others', async () => {
  await using cluster = await Sidecars.start({ nodes: 2 });
  await using other = new App('other', { socket: cluster.sockets['node-2'] as string });
  const known = ['ann'];
  await other.handle('blocked.list', () => known);
  await other.start();
  const example = start('blocked.mjs', cluster.sockets['node-1']);
  const ended = once(example, 'exit');
  const knows = async (...users: string[]) => {
    const wanted = JSON.stringify([users]);
    await until(async () => {
      assert.equal(example.exitCode, null);
      const results = await other.multicall('blocked.list', undefined, { excludeSelf: true });
      return results.outcome === 'all' && JSON.stringify(results.replies) === wanted;
    });
  };
  await knows('ann');
  await cluster.kill('node-1');
  known.push('bob');
  await cluster.start('node-1');
  await knows('ann', 'bob');
  await other.publish('blocked.add', 'eve');
  await knows('ann', 'bob', 'eve');
  example.kill();
  await ended;
});

test('the test of the page passes', async () => {
  await run('node', ['--test', 'shop.test.mjs'], { cwd: folder, env: standalone() });
});

test('two tests share the cluster of the page', async () => {
  const program = `
    import { accessSync } from 'node:fs';
    import { test } from 'node:test';
    import { cluster } from './cluster.mjs';
    for (const name of ['first', 'second']) test(name, () => accessSync(cluster.sockets['node-3']));`;
  await writeFile(join(folder, 'shared.test.mjs'), program);
  await run('node', ['--test', 'shared.test.mjs'], { cwd: folder, env: standalone() });
});

/** A child that inherits NODE_TEST_CONTEXT takes itself for a part of this run, and `node --test` then runs nothing. */
function standalone(): NodeJS.ProcessEnv {
  return { ...childEnv(), NODE_TEST_CONTEXT: undefined };
}
