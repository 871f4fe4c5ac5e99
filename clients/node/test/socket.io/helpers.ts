/** What the tests and the benchmark of the Socket.IO adapter share. They need `starling` and `redis-server` in the PATH. */

import assert from 'node:assert/strict';
import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createAdapter as createRedisAdapter } from '@socket.io/redis-adapter';
import { Redis } from 'ioredis';
import { Server, type ServerOptions, type Socket } from 'socket.io';
import { type Socket as ClientSocket, io } from 'socket.io-client';
import { type AdapterOptions, createAdapter } from '../../src/socket.io/index.js';
import { childEnv, Log, PATIENCE, until } from '../helpers.js';

/** A server of Redis on a unix socket, or with `tcp` on a free port. */
export async function startRedis({ tcp = false } = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'starlingmesh-'));
  let address = join(directory, 'redis.sock');
  let args = ['--port', '0', '--unixsocket', address];
  if (tcp) {
    const free = createServer().listen(0, '127.0.0.1');
    await once(free, 'listening');
    const { port } = free.address() as AddressInfo;
    await once(free.close(), 'close');
    [address, args] = [`127.0.0.1:${port}`, ['--port', String(port), '--bind', '127.0.0.1']];
  }
  const process = spawn('redis-server', [...args, '--save', ''], { cwd: directory });
  await once(process, 'spawn');
  const ended = once(process, 'exit');
  let output = '';
  process.stdout.on('data', data => {
    output += data;
  });
  await until(() => /ready to accept/i.test(output) || assert.equal(process.exitCode, null, output));
  const close = async () => {
    process.kill();
    await ended;
    await rm(directory, { recursive: true });
  };
  return { address, close };
}

/** The Redis adapter never stops the timer of a broadcast, which would keep the process alive. */
function withoutWaitingForTimers<A extends unknown[]>(call: (...args: A) => void): (...args: A) => void {
  return (...args) => {
    const original = setTimeout;
    Object.assign(globalThis, { setTimeout: (then: () => void, delay: number) => original(then, delay).unref() });
    try {
      call(...args);
    } finally {
      globalThis.setTimeout = original;
    }
  };
}

/** Waits until each of these servers knows so many servers. */
export async function meet(instances: Instance[], count = instances.length): Promise<void> {
  for (const { io } of instances) await until(async () => (await io.of('/').adapter.serverCount()) === count);
}

/** A Socket.IO server in this process. */
export class Instance {
  readonly http = createServer();
  readonly io: Server;
  readonly log = new Log();
  /** The namespace of each gap. */
  readonly gaps: string[] = [];
  #redis: Redis[] = [];
  #clients: Client[] = [];

  private constructor(private readonly server: Partial<ServerOptions>) {
    this.io = new Server(this.http, { pingTimeout: 2 * PATIENCE, ...server });
  }

  static async starling(socket: string | undefined, options: AdapterOptions = {}, server = {}): Promise<Instance> {
    const instance = new Instance(server);
    const defaults = { requestsTimeout: PATIENCE, logger: instance.log, onGap: (n: any) => instance.gaps.push(n.name) };
    instance.io.adapter(createAdapter({ socket, ...defaults, ...options }));
    return instance.#listen();
  }

  static async redis(
    address: string,
    options: Pick<AdapterOptions, 'key' | 'parser'> = {},
    server = {},
  ): Promise<Instance> {
    const instance = new Instance(server);
    instance.#redis = [new Redis(address), new Redis(address)];
    await Promise.all(instance.#redis.map(client => once(client, 'ready')));
    const [publisher, subscriber] = instance.#redis;
    const create = createRedisAdapter(publisher, subscriber, { requestsTimeout: PATIENCE, ...options });
    instance.io.adapter(function adapterOf(namespace) {
      const adapter = create(namespace);
      adapter.broadcastWithAck = withoutWaitingForTimers(adapter.broadcastWithAck.bind(adapter));
      return adapter;
    });
    return instance.#listen();
  }

  get url(): string {
    return `http://127.0.0.1:${(this.http.address() as AddressInfo).port}`;
  }

  /** Waits until the adapters of all namespaces receive messages. */
  async ready(): Promise<void> {
    await this.io.of('/').adapter.init();
    await this.#redis[1]?.ping(); // the response follows those to the subscriptions
  }

  /** Connects a client, and returns it with its socket in the server. */
  async connect(namespace = '/', auth = {}): Promise<[Client, Socket]> {
    const client = await Client.connect(this.url + namespace, auth, this.server.parser);
    this.#clients.push(client);
    await this.ready();
    return [client, this.io.of(namespace).sockets.get(client.socket.id as string) as Socket];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients.splice(0)) client.socket.close();
    await this.io.close();
    await Promise.all(this.#redis.splice(0).map(client => client.quit()));
  }

  async #listen(): Promise<this> {
    await once(this.http.listen(0, '127.0.0.1'), 'listening');
    await this.ready();
    return this;
  }
}

/** A client of Socket.IO that records what it receives. */
export class Client {
  readonly events: any[][] = [];

  private constructor(readonly socket: ClientSocket) {
    socket.onAny((...event) => this.events.push(event));
  }

  static async connect(url: string, auth = {}, parser?: unknown): Promise<Client> {
    const client = new Client(dial(url, auth, parser));
    await new Promise<void>((resolve, reject) => client.socket.on('connect', resolve).on('connect_error', reject));
    return client;
  }

  /** Waits for the event "end", and returns the events before it. All of them are then removed. */
  async untilEnd(): Promise<any[][]> {
    const end = () => this.events.findIndex(([name]) => name === 'end');
    await until(() => end() >= 0);
    return this.events.splice(0, end() + 1).slice(0, -1);
  }
}

export function dial(url: string, auth = {}, parser?: unknown): ClientSocket {
  return io(url, { auth, parser, transports: ['websocket'], forceNew: true, reconnection: false, timeout: PATIENCE });
}

/** A program in another process. It sends one message when it is ready, and one for each that it receives. */
export class Child {
  readonly ended: Promise<unknown>;
  /** The first message. */
  greeting: any;

  private constructor(readonly process: ChildProcess) {
    this.ended = once(process, 'exit');
  }

  static async start(program: URL, ...args: string[]): Promise<Child> {
    const child = new Child(fork(program, args, { execArgv: [], env: childEnv() }));
    child.greeting = await child.#next();
    return child;
  }

  ask(message: object): Promise<any> {
    this.process.send(message);
    return this.#next();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.process.kill('SIGKILL');
    await this.ended;
  }

  async #next(): Promise<any> {
    const failed = this.ended.then(status => assert.fail(`the process has exited: ${status}`));
    return (await Promise.race([once(this.process, 'message'), failed]))[0];
  }
}
