/**
 * The Socket.IO servers of a cluster, and requests to them.
 *
 * Each server holds an entry in a bucket. The entry disappears when the process or its sidecar fails, which ends the
 * requests that wait for the server.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { App, type Mirror } from '../index.js';
import { Absences } from './absences.js';
import { connect } from './connect.js';
import { encodeMessage } from './encoding.js';
import type { Settings } from './options.js';
import { Streams } from './streams.js';

/** How many milliseconds a message of a server is remembered, because it can overtake the server's entry. */
const MEMORY = 60_000;

/** What a server sends. A request has an ID. */
export interface Message {
  kind: string;
  id?: number;
  [field: string]: any;
}

/** Replies to a request. With `more`, further replies follow. */
export type Reply = (value?: unknown, more?: boolean) => void;

export interface RequestOptions {
  /** The IDs of the servers. The default is all. */
  to?: Iterable<string> | undefined;
  timeout?: number;
  onReply?: (value: any, from: string) => void;
}

/** A server that has not completed a request. It has crashed or is unreachable (`gone`), or its handler has thrown. */
export interface Failure {
  id: string;
  name: string;
  cause: 'timeout' | 'gone' | 'error';
  error?: string;
}

interface Request {
  /** The name of each server that has not completed it. Undefined until the servers are known. */
  waiting: Map<string, string> | undefined;
  readonly failures: Failure[];
  readonly onReply: RequestOptions['onReply'];
  readonly end: () => void;
}

export interface Listener {
  receive(message: Message, from: string, reply: Reply): void;
  /** A server has appeared or disappeared, or has found this one again. */
  changed(id: string, present: boolean): void;
  /** Returns whether this server has ever sent a broadcast to only some servers. */
  selective(): boolean;
  /** Messages may have been missed. With `onlySockets`, that matters only if a socket is connected. */
  gap(onlySockets: boolean): void;
  /** Called each second. */
  tick(): void;
}

/** With the Redis adapter, too, only broadcasts and their acknowledgments keep values that JSON changes. */
function isForClients({ kind }: Message): boolean {
  return kind === 'emit' || kind === 'emitWithAck';
}

export class Servers {
  /** The name of each other server, by its ID. */
  readonly others = new Map<string, string>();
  /** Resolves when this server receives all messages and the others know it, or when it is closed. */
  readonly ready: Promise<void>;
  readonly absences: Absences;
  readonly #app: App;
  readonly #nodes = new Map<string, string>(); // the ID of the node of each other server
  readonly #streams: Streams;
  readonly #requests = new Map<number, Request>();
  readonly #left = new Set<string>(); // they have closed, but their entry can still exist or arrive
  readonly #greetings = new Map<string, () => void>(); // replies to servers whose entry has not arrived yet
  readonly #stop = new AbortController();
  readonly #timer: NodeJS.Timeout;
  readonly #firstCount: Promise<number>;
  #entries: Mirror<number> | undefined;
  #lastId = 0;
  #closing: Promise<void> | undefined;

  constructor(
    private readonly settings: Settings,
    restartTimeout: number,
    private readonly listener: Listener,
  ) {
    this.absences = new Absences(restartTimeout);
    const { name, socket, logger } = settings;
    this.#app = new App('socket.io', { socket, logger });
    const receiver = { receive: this.#receive.bind(this), gap: () => listener.gap(false) };
    this.#streams = new Streams(this.#app, name, receiver, logger);
    this.#timer = setInterval(() => {
      this.#streams.tick(this.others);
      listener.tick();
    }, 1000).unref();
    const greetings: Promise<void>[] = [];
    this.#firstCount = this.#connect().then(entries => (entries ? this.#begin(entries, greetings) : 0));
    this.ready = this.#firstCount.then(async () => void (await Promise.all(greetings)));
  }

  /** Returns how many other servers a request to all, which is made now, goes to. */
  count(): Promise<number> {
    return this.#entries ? Promise.resolve(this.others.size) : this.#firstCount;
  }

  /** Throws an error if the message cannot be encoded. `exact` is as for encode(). */
  send(message: Message, to?: Iterable<string>, exact = isForClients(message)): void {
    const { parser, logger } = this.settings;
    if (this.#stop.signal.aborted) {
      if (message.nsp) logger.warn(`starling: ${message.kind} reaches no other Socket.IO server after io.close()`);
      return;
    }
    this.#streams.send(encodeMessage(message, parser, exact), to);
  }

  /** Sends a request, and waits until each server has completed it or has failed. The promise is never rejected. */
  request(message: Message, { to, timeout = this.settings.timeout, onReply }: RequestOptions): Promise<Failure[]> {
    const id = ++this.#lastId;
    this.send({ ...message, id }, to);
    if (this.#stop.signal.aborted) return Promise.resolve([]);
    return new Promise(resolve => {
      const end = () => {
        if (!this.#requests.delete(id)) return;
        clearTimeout(timer);
        for (const [id, name] of request.waiting ?? [['', 'the local sidecar']]) {
          request.failures.push({ id, name, cause: 'timeout' });
        }
        resolve(request.failures);
      };
      // If the process was busy, it first reads the replies that have arrived.
      const timer = setTimeout(() => setImmediate(end), timeout);
      const request: Request = { waiting: undefined, failures: [], onReply, end };
      this.#requests.set(id, request);
      if (to || this.#entries) this.#address(request, to);
    });
  }

  /** Waits until the other servers have all messages, at most for the timeout of a request, and disconnects. */
  close(): Promise<void> {
    this.#closing ??= (async () => {
      const done = this.request({ kind: 'bye' }, {}).then(() => this.#streams.flush());
      const limit = sleep(this.settings.timeout, undefined, { signal: this.#stop.signal }).catch(() => {});
      await Promise.race([done, limit]);
      this.#stop.abort();
      clearInterval(this.#timer);
      this.absences.endAll();
      for (const request of this.#requests.values()) request.end();
      await this.#app.close({ timeout: 100 });
      this.#streams.start(); // logs the messages that were never sent
    })();
    return this.#closing;
  }

  #connect(): Promise<Mirror<number> | undefined> {
    const { signal } = this.#stop;
    const bucket = this.#app.bucket<number>(this.settings.name);
    return connect(this.#app, signal, this.settings.logger, async () => {
      await bucket.hold(this.#streams.id, process.pid);
      return bucket.mirror({ signal });
    });
  }

  #begin(entries: Mirror<number>, greetings: Promise<void>[]): number {
    const early = [...this.#requests.values()].filter(request => !request.waiting);
    this.#entries = entries;
    for (const id of entries.keys()) greetings.push(this.#update(id));
    for (const request of early) this.#address(request);
    this.#streams.start();
    this.listener.gap(true);
    (async () => {
      for await (const id of entries.changes({ signal: this.#stop.signal })) void this.#update(id);
    })().catch(() => {}); // it ends with the signal
    return this.others.size;
  }

  #address(request: Request, to: Iterable<string> = this.others.keys()): void {
    request.waiting = new Map([...to].map(id => [id, this.others.get(id) ?? `the server ${id}`]));
    if (!request.waiting.size) request.end();
  }

  /** Applies the change of an entry. For a new server, it waits until that one knows this one. */
  async #update(id: string): Promise<void> {
    const entry = this.#entries?.get(id)?.[0];
    if (!entry) {
      if (!this.others.has(id)) return;
      this.#expectReturn(id);
      return this.#remove(id, false);
    }
    if (this.others.has(id)) this.#nodes.set(id, entry.nodeId);
    if (id === this.#streams.id || this.others.has(id) || this.#left.has(id)) return;
    this.others.set(id, `${entry.node} (pid ${entry.value})`);
    this.#nodes.set(id, entry.nodeId);
    this.listener.changed(id, true);
    this.#greetings.get(id)?.();
    this.#greetings.delete(id);
    const onReply = (selective: boolean) => selective && this.listener.gap(true);
    const failures = await this.request({ kind: 'hello' }, { to: [id], onReply });
    if (failures.length) this.listener.gap(true);
    if (this.others.has(id)) this.absences.end(id);
  }

  /** If the node of a lost entry is still a member, its server has exited. Otherwise the server may still run. */
  #expectReturn(id: string): void {
    const node = this.#nodes.get(id);
    const end = this.absences.begin(id, this.others.get(id) ?? id);
    this.#app.members().then(
      members => members.some(({ nodeId, status }) => nodeId === node && status === 'alive') && end(),
      () => {}, // the absence ends with its limit
    );
  }

  #remove(id: string, orderly: boolean): void {
    if (!orderly) {
      this.#streams.release(id);
      this.listener.gap(false); // its last messages are not known
    }
    this.others.delete(id);
    this.#nodes.delete(id);
    this.listener.changed(id, false);
    for (const request of this.#requests.values()) this.#complete(request, id, orderly ? undefined : { cause: 'gone' });
  }

  #complete(request: Request, id: string, failure?: Pick<Failure, 'cause' | 'error'>): void {
    const name = request.waiting?.get(id);
    if (name === undefined) return;
    if (failure) request.failures.push({ id, name, ...failure });
    request.waiting?.delete(id);
    if (!request.waiting?.size) request.end();
  }

  #receive(from: string, received: unknown): void {
    let message = received as Message;
    const failed = (error: unknown) => {
      this.settings.logger.error(`starling: a message of another Socket.IO server caused an error: ${inspect(error)}`);
      if (message?.id) this.send({ kind: 'reply', request: message.id, error: String(error) }, [from]);
    };
    const reply: Reply = (value, more) => {
      try {
        if (message.id) this.send({ kind: 'reply', request: message.id, value, more }, [from], isForClients(message));
      } catch (error) {
        failed(error);
      }
    };
    try {
      if (this.settings.parser) message = this.settings.parser.decode(received as Buffer);
      this.#dispatch(message, from, reply);
    } catch (error) {
      failed(error);
    }
  }

  #dispatch(message: Message, from: string, reply: Reply): void {
    if (message.kind === 'reply') {
      const request = this.#requests.get(message.request);
      if (!request?.waiting?.has(from)) return;
      if (message.error) return this.#complete(request, from, { cause: 'error', error: message.error });
      if (!message.more) this.#complete(request, from);
      request.onReply?.(message.value, from);
    } else if (message.kind === 'bye') {
      this.#left.add(from);
      setTimeout(() => this.#left.delete(from), MEMORY).unref();
      this.#greetings.delete(from);
      this.absences.end(from);
      this.#remove(from, true);
      reply();
    } else if (this.#closing) {
      if (message.id) this.send({ kind: 'bye' }, [from]); // the sender may have started after the first one
    } else if (message.kind === 'hello') {
      this.listener.changed(from, true);
      const greet = () => reply(this.listener.selective());
      if (this.others.has(from)) return greet();
      this.#greetings.set(from, greet);
      setTimeout(() => this.#greetings.get(from) === greet && this.#greetings.delete(from), MEMORY).unref();
    } else {
      this.listener.receive(message, from, reply);
    }
  }
}
