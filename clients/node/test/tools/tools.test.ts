/**
 * The package that `npm pack` writes works with the real compilers, test runners, bundlers and frameworks. These tests
 * download them, so only `make node-tools` runs them.
 */

import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { Sidecars } from '../../src/testing/index.js';
import { Program } from '../helpers.js';

const source = new URL('../../..', import.meta.url).pathname;
const page = await readFile(join(source, '../../docs/how-to/use-web-frameworks.md'), 'utf8');
const root = await mkdtemp(join(tmpdir(), 'starlingmesh-'));
const library = join(root, 'library.tgz');
let cluster: Sidecars;

async function shell(directory: string, command: string): Promise<string> {
  const env = {
    ...process.env,
    PATH: `${directory}/node_modules/.bin:${process.env.PATH}`,
    NODE_TEST_CONTEXT: undefined,
    NEXT_TELEMETRY_DISABLED: '1',
    STARLING_SOCKET: cluster.sockets['node-1'],
  };
  const running = promisify(exec)(command, { cwd: directory, env });
  return (await running.catch(error => assert.fail(`${command}: ${error.stdout}${error.stderr}`))).stdout;
}

/** Creates a project with the library, other packages and files, and returns its directory. */
async function project(packages: string, files: Record<string, string | object> = {}): Promise<string> {
  const directory = await mkdtemp(join(root, 'project-'));
  for (const [name, content] of Object.entries({ 'package.json': {}, ...files })) {
    await mkdir(dirname(join(directory, name)), { recursive: true });
    await writeFile(join(directory, name), typeof content === 'string' ? content : JSON.stringify(content));
  }
  await shell(directory, `npm install --prefer-offline --no-audit --no-fund ${library} ${packages}`);
  return directory;
}

before(async () => {
  cluster = await Sidecars.start({ nodes: 1 });
  await shell(root, `npm pack --ignore-scripts '${source}' && mv starlingmesh-client-*.tgz ${library}`);
});

after(async () => {
  await cluster.close();
  await rm(root, { recursive: true });
});

const IMPORTS = `
  import { App, AppError } from '@starlingmesh/client';
  import { createAdapter } from '@starlingmesh/client/socket.io';
  import { Emitter } from '@starlingmesh/client/socket.io/emitter';
  import { Sidecars } from '@starlingmesh/client/testing';`;

/** It returns "refused". */
const CALL = `${IMPORTS}
  export const all = [createAdapter, Emitter, Sidecars];
  export async function call() {
    const app = new App('tool');
    app.handle('refuse', () => { throw new AppError('refused'); });
    await app.start();
    const result = await app.call('refuse', undefined, { node: 'node-1' });
    await app.close();
    return result.error?.code;
  }`;

test('publint and arethetypeswrong find no problem', async () => {
  const directory = await project('publint@0.3 @arethetypeswrong/cli@0.18');
  await shell(directory, `publint run ${library} --strict && attw ${library}`);
});

test('TypeScript 5 finds correct types with each moduleResolution', async () => {
  const files = { 'a.ts': CALL, 'b.mts': CALL };
  const directory = await project('typescript@5 @types/node@26 socket.io', files);
  for (const [module, resolution, names] of [
    ['commonjs', 'node10', 'a.ts'],
    ['node16', 'node16', 'a.ts b.mts'],
    ['nodenext', 'nodenext', 'a.ts b.mts'],
    ['esnext', 'bundler', 'a.ts'],
  ]) {
    const options = `--noEmit --strict --target es2021 --module ${module} --moduleResolution ${resolution}`;
    await shell(directory, `tsc ${options} ${names}`);
  }
});

test('the library and the emitter load without Socket.IO', async () => {
  const directory = await project('');
  for (const path of ['', '/testing', '/socket.io/emitter']) {
    await shell(directory, `node -e "require('@starlingmesh/client${path}'); import('@starlingmesh/client${path}')"`);
  }
});

test('Jest runs both kinds of clusters with its defaults', async () => {
  const text = `
    const { App, AppError } = require('@starlingmesh/client');
    require('@starlingmesh/client/socket.io');
    test.each(['Mesh', 'Sidecars'])('%s', async kind => {
      const cluster = await require('@starlingmesh/client/testing')[kind].start({ nodes: 1 });
      const app = new App('test', { socket: cluster.sockets['node-1'] });
      app.handle('echo', request => request.value);
      await app.start();
      for (const value of [{ list: [1, 'a'] }, Buffer.from([1]), 'text']) {
        expect((await app.call('echo', value, { node: 'node-1' })).value).toEqual(value);
      }
      await app.close();
      await cluster.close();
    }, 60_000);`;
  for (const version of [29, 30])
    await shell(await project(`jest@${version} socket.io`, { 'a.test.js': text }), 'jest');
});

/** NestJS closes its HTTP server after beforeApplicationShutdown, so that hook stands in for an open request. */
const NEST_SHUTDOWN = `
  import { Test } from '@nestjs/testing';
  import { App } from '@starlingmesh/client';
  import { Mesh } from '@starlingmesh/client/testing';
  import { PricesService } from './prices.service';

  it('still makes calls while the last requests are open', async () => {
    const cluster = await Mesh.start({ nodes: 1 });
    const mesh = { provide: App, useFactory: () => new App('shop', { socket: cluster.sockets['node-1'] }) };
    let prices: unknown;
    const useFactory = (service: PricesService) => ({
      async beforeApplicationShutdown() {
        prices = await service.ofAllInstances('apple').catch(error => error);
      },
    });
    const request = { provide: 'request', inject: [PricesService], useFactory };
    const module = await Test.createTestingModule({ providers: [PricesService, mesh, request] }).compile();
    await module.init();
    await module.close();
    await cluster.close();
    expect(prices).toEqual([45]);
  });`;

test('the module and the test of the manual work with NestJS 12', async () => {
  const files = [...page.matchAll(/```ts (\S+)\n(.*?)```/gs)].map(match => [match[1], match[2]]);
  assert.equal(files.length, 2);
  const compilerOptions = { module: 'nodenext', types: ['jest'], experimentalDecorators: true, strict: true };
  const directory = await project(
    '@nestjs/common@12 @nestjs/core@12 @nestjs/testing@12 reflect-metadata rxjs ' +
      'typescript@6 jest@30 ts-jest@29 @types/jest@30', // ts-jest does not support TypeScript 7
    {
      ...Object.fromEntries(files),
      'src/shutdown.spec.ts': NEST_SHUTDOWN,
      'tsconfig.json': { compilerOptions: { ...compilerOptions, emitDecoratorMetadata: true, skipLibCheck: true } },
    },
  );
  // NestJS has only ES modules, which Jest cannot require without this option.
  await shell(directory, 'NODE_OPTIONS=--experimental-vm-modules jest --preset ts-jest --testTimeout 60000');
});

test('minified bundles of esbuild and webpack make a call', async () => {
  const files = { 'call.mjs': CALL, 'main.mjs': "import { call } from './call.mjs'; call().then(console.log);" };
  const directory = await project('esbuild@0.28 webpack@5 webpack-cli@8 socket.io', files);
  const esbuild = 'esbuild main.mjs --bundle --minify --platform=node';
  for (const [build, file] of [
    [`${esbuild} --outfile=out/a.cjs`, 'a.cjs'],
    [`${esbuild} --format=esm --external:socket.io-adapter --outfile=out/b.mjs`, 'b.mjs'],
    ['webpack ./main.mjs --mode production --target node --output-path out --output-filename c.cjs', 'c.cjs'],
  ]) {
    await shell(directory, build as string);
    assert.equal(await shell(directory, `node out/${file}`), 'refused\n');
  }
});

test('a route of Next.js makes a call', async () => {
  const route = `
    import { call } from '../call.mjs';
    export const dynamic = 'force-dynamic';
    export const GET = async () => new Response(await call());`;
  const directory = await project('next@16 react@19 react-dom@19 socket.io', {
    'call.mjs': CALL,
    'app/route.js': route,
  });
  await shell(directory, 'next build');
  const env = { STARLING_SOCKET: cluster.sockets['node-1'], NEXT_TELEMETRY_DISABLED: '1' };
  using server = new Program(['node_modules/.bin/next', 'start', '-H', '127.0.0.1', '-p', '0'], env, directory);
  await server.says('Ready');
  const response = await fetch(server.output.match(/http:\/\/127\.0\.0\.1:\d+/)?.[0] ?? '');
  assert.equal(await response.text(), 'refused');
});

test('with each kind of close() in Socket.IO, the process exits', async () => {
  const text = `
    const io = new (require('socket.io').Server)(require('node:http').createServer());
    io.adapter(require('@starlingmesh/client/socket.io').createAdapter());
    io.of('/').adapter.init().then(() => io.close()).then(() => console.log('closed'));`;
  for (const version of ['4.7.4', '4.7.5', '4.8.0']) {
    const directory = await project(`socket.io@${version}`);
    using program = new Program(['-e', text], { STARLING_SOCKET: cluster.sockets['node-1'] }, directory);
    assert.deepEqual([await program.ended, program.output], [[0, null], 'closed\n']);
  }
});
