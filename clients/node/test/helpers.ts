/** What the tests share. They need the binary `starling` in the PATH. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, type AppOptions, type Request } from '../src/index.js';

/** Only a hang takes this many milliseconds. */
export const PATIENCE = 60_000;

export const onGap = () => {};

/** Collects what an app logs. */
export class Log {
  text = '';
  warn = (message: string) => {
    this.text += `${message}\n`;
  };
  error = this.warn;
}

export async function until(condition: () => unknown): Promise<void> {
  for (const end = Date.now() + PATIENCE; !(await condition()); await sleep(5)) {
    assert.ok(Date.now() < end, `waited too long for ${condition}`);
  }
}

/** Waits until the signal of a request aborts. */
export async function wait({ signal }: Request): Promise<void> {
  await sleep(PATIENCE, undefined, { signal, ref: false });
}

/** Blocks the event loop. */
export function block(milliseconds: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);
}

/** One real sidecar whose name and limits a test chooses. */
export class Agent {
  readonly socket: string;
  #process: ChildProcess | undefined;

  private constructor(readonly directory: string) {
    this.socket = join(directory, 'api.sock');
  }

  static async start(api: object = {}, sources: object[] = [], name?: string): Promise<Agent> {
    const agent = new Agent(await mkdtemp(join(tmpdir(), 'starlingmesh-')));
    await agent.start(api, sources, name);
    return agent;
  }

  async start(api: object = {}, sources: object[] = [], name = 'node-1'): Promise<void> {
    const file = join(this.directory, 'config.yaml');
    const config = { cluster: 'test', name, listen: '127.0.0.1:0', security: { insecure: true } };
    await writeFile(file, JSON.stringify({ ...config, discovery: { sources }, api: { socket: this.socket, ...api } }));
    this.#process = spawn('starling', ['agent', '--config', file], { stdio: 'ignore' });
    await once(this.#process, 'spawn');
    await using probe = this.app();
    await probe.start({ timeout: PATIENCE });
  }

  app(options: AppOptions = {}): App {
    return new App('test', { socket: this.socket, logger: new Log(), ...options });
  }

  async started(options: AppOptions = {}): Promise<App> {
    const app = this.app(options);
    await app.start();
    return app;
  }

  /** Runs a program in which App is imported. */
  async run(program: string, ...flags: string[]): Promise<Program> {
    const file = join(this.directory, 'program.mjs');
    await writeFile(
      file,
      `import { App } from ${JSON.stringify(new URL('../src/index.js', import.meta.url))};${program}`,
    );
    return new Program([...flags, file], { STARLING_SOCKET: this.socket });
  }

  /** After SIGSTOP, it waits until the sidecar stands still. On a busy machine, its threads can work for a while. */
  signal(name: 'SIGSTOP' | 'SIGCONT'): void {
    if (!this.#process?.kill(name) || name !== 'SIGSTOP' || process.platform !== 'linux') return;
    const threads = `/proc/${this.#process.pid}/task`;
    const stopped = (thread: string) => readFileSync(join(threads, thread, 'stat'), 'utf8').includes(') T ');
    for (const end = Date.now() + PATIENCE; !readdirSync(threads).every(stopped); block(1)) {
      assert.ok(Date.now() < end, 'the sidecar does not stop');
    }
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const process = this.#process;
    this.#process = undefined;
    if (process?.kill(signal)) await once(process, 'exit');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await rm(this.directory, { recursive: true });
  }
}

/** The environment for a child, without the test reporters, and without certificates, which slow down its start. */
export function childEnv(): NodeJS.ProcessEnv {
  return { ...process.env, NODE_OPTIONS: '', NODE_EXTRA_CA_CERTS: '' };
}

/** A process of Node. */
export class Program {
  output = '';
  readonly process: ChildProcess;
  /** The exit code and the signal. */
  readonly ended: Promise<unknown[]>;

  constructor(args: string[], env: object, cwd?: string) {
    const options = { cwd, env: { ...childEnv(), ...env }, timeout: 2 * PATIENCE };
    this.process = spawn(process.execPath, args, { ...options, killSignal: 'SIGKILL' });
    this.ended = once(this.process, 'close');
    for (const stream of [this.process.stdout, this.process.stderr]) {
      stream?.on('data', data => {
        this.output += data;
      });
    }
  }

  async says(text: string, times = 1): Promise<void> {
    await until(() => this.output.split(text).length > times || assert.equal(this.process.exitCode, null, this.output));
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.process.kill(signal);
    assert.deepEqual(await this.ended, [0, null], this.output);
  }

  [Symbol.dispose](): void {
    this.process.kill('SIGKILL');
  }
}

/** Returns a function that returns an integer below a limit (Lehmer generator). */
export function generator(seed: number): (below: number) => number {
  let state = seed * 7919;
  return below => {
    state = (state * 48_271) % 0x7fffffff;
    return state % below;
  };
}
