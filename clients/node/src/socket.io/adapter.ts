/** The adapter of a namespace, and the connection that the namespaces of one Socket.IO server share. */

import { inspect } from 'node:util';
import { Adapter, type BroadcastOptions, type Room, type SocketId } from 'socket.io-adapter';
import { shareClass } from '../copies.js';
import type { Settings } from './options.js';
import { Routes } from './routes.js';
import { type Failure, type Listener, type Message, type Reply, Servers } from './servers.js';

/** Other servers have not replied to a request. */
export class NoReplyError extends Error {
  static {
    NoReplyError.prototype.name = 'NoReplyError';
    shareClass(NoReplyError, 'NoReplyError');
  }

  constructor(
    message: string,
    /** The node and the process of each, for example "web-2 (pid 17)". */
    readonly servers: string[],
  ) {
    super(message);
  }
}

function describe(failures: Failure[]): string {
  const causes = { timeout: 'did not reply in time', gone: 'has crashed or is unreachable', error: 'has failed' };
  return failures.map(({ name, cause, error }) => `${name} ${causes[cause]}${error ? `: ${error}` : ''}`).join('; ');
}

function noReply(message: string, failures: Failure[]): NoReplyError {
  const names = failures.map(failure => failure.name);
  return new NoReplyError(message, names);
}

/** The signs of one failure arrive within this many milliseconds: gaps in both topics, and the end of an entry. */
const GAP_DELAY = 100;

const receive = Symbol('receive');

/** Passes what other servers send to the adapters of the namespaces. */
export class Hub implements Listener {
  readonly adapters = new Map<string, StarlingAdapter>();
  readonly servers: Servers;
  readonly routes: Routes;
  readonly #missed = new Set<StarlingAdapter>();
  #allMissed = false;

  constructor(
    readonly settings: Settings,
    restartTimeout: number,
    private readonly onGap: (namespace: any) => unknown,
  ) {
    this.servers = new Servers(settings, restartTimeout, this);
    const hasMembers = (namespace: string, room: Room) => this.adapters.get(namespace)?.rooms.has(room) ?? false;
    this.routes = new Routes(this.servers, hasMembers, () => this.gap(true));
  }

  close(): Promise<void> {
    this.adapters.clear();
    return this.servers.close();
  }

  receive(message: Message, from: string, reply: Reply): void {
    if (this.routes.receive(message, from, reply)) return;
    if (message.kind === 'join') this.routes.widen(message.nsp, message.targets);
    const adapter = this.adapters.get(message.nsp);
    if (adapter) adapter[receive](message, reply);
    else reply(); // a dynamic namespace exists only where a client has used it
  }

  changed(id: string, present: boolean): void {
    this.routes.widenAll();
    if (!present) this.routes.forget(id);
  }

  selective(): boolean {
    return this.routes.used;
  }

  tick(): void {
    this.routes.tick();
  }

  /** One failure often causes several gaps at once. The application gets one. */
  gap(onlySockets: boolean): void {
    if (!onlySockets) this.routes.widenAll(); // the report of a join may be lost
    if (this.#allMissed) return;
    if (!this.#missed.size) setTimeout(() => this.#report(), GAP_DELAY).unref();
    this.#allMissed = !onlySockets;
    for (const adapter of this.adapters.values()) if (!onlySockets || adapter.sids.size) this.#missed.add(adapter);
  }

  #report(): void {
    const namespaces = [...this.#missed].filter(a => this.adapters.get(a.nsp.name) === a).map(a => a.nsp);
    this.#missed.clear();
    this.#allMissed = false;
    for (const namespace of namespaces) {
      (async () => this.onGap(namespace))().catch(error => {
        this.settings.logger.error(`starling: the onGap function for Socket.IO failed: ${inspect(error)}`);
      });
    }
  }
}

/** The adapter of a namespace. Socket.IO creates it; see createAdapter(). */
export class StarlingAdapter extends Adapter {
  /** The milliseconds that fetchSockets() and serverSideEmit() wait for replies. */
  requestsTimeout: number;
  /** The open requests to other servers, and the open broadcasts with acknowledgments. The Redis adapter has these names. */
  readonly requests = new Set<unknown>();
  readonly ackRequests = new Set<unknown>();
  readonly #hub: Hub;

  constructor(nsp: any, hub: Hub) {
    super(nsp);
    this.#hub = hub;
    this.requestsTimeout = hub.settings.timeout;
    hub.adapters.set(nsp.name, this);
    this.on('create-room', room => hub.routes.report(nsp.name, room, true));
    this.on('delete-room', room => hub.routes.report(nsp.name, room, false));
  }

  /** Resolves when this server receives all messages, and the other servers know it. */
  override init(): Promise<void> {
    return this.#hub.servers.ready;
  }

  /** The last adapter of a server waits until the other servers have its messages, and disconnects from the sidecar. */
  override async close(): Promise<void> {
    const { adapters, servers } = this.#hub;
    if (adapters.get(this.nsp.name) === this) adapters.delete(this.nsp.name);
    if (!adapters.size) await servers.close();
  }

  /** Returns the number of servers, including those that do not have this namespace. */
  override async serverCount(): Promise<number> {
    return 1 + (await this.#hub.servers.count());
  }

  override addAll(id: SocketId, rooms: Set<Room>): Promise<void> | void {
    void super.addAll(id, rooms);
    return this.#hub.routes.joined(this.nsp.name, rooms);
  }

  override broadcast(packet: any, opts: BroadcastOptions): void {
    if (!opts.flags?.local) {
      const to = this.#hub.routes.select(this.nsp.name, opts.rooms);
      if (to?.size !== 0) this.#hub.servers.send(this.#packet('emit', packet, opts), to);
    }
    super.broadcast(packet, opts);
  }

  /** Socket.IO calls serverCount() next, and waits for as many calls of `counted`, and then for the clients. */
  override broadcastWithAck(
    packet: any,
    opts: BroadcastOptions,
    counted: (clients: number) => void,
    ack: (...args: any[]) => void,
  ): void {
    const { servers, routes, settings } = this.#hub;
    const count = servers.count();
    const replied = new Set<string>();
    const onReply = (value: { clients?: number; response?: unknown } | undefined, from: string) => {
      if (replied.has(from)) return ack(value?.response);
      replied.add(from);
      counted(value?.clients ?? 0);
    };
    let request = Promise.resolve<Failure[]>([]);
    if (!opts.flags?.local) {
      const options = { to: routes.select(this.nsp.name, opts.rooms), timeout: opts.flags?.timeout ?? 0, onReply };
      request = servers.request(this.#packet('emitWithAck', packet, opts), options);
    }
    this.ackRequests.add(request);
    void request.then(async failures => {
      this.ackRequests.delete(request);
      // The error of the application comes from Socket.IO, so only the log can name the servers.
      const silent = failures.filter(({ id, cause }) => (cause === 'gone') === replied.has(id));
      if (silent.length) return settings.logger.warn(`starling: acknowledgments are missing: ${describe(silent)}`);
      for (let rest = (await count) - replied.size; rest > 0; rest--) counted(0);
    });
    super.broadcastWithAck(packet, opts, counted, ack);
  }

  override addSockets(opts: BroadcastOptions, rooms: Room[]): void {
    if (!opts.flags?.local) {
      this.#hub.routes.widen(this.nsp.name, rooms);
      this.#hub.servers.send({ ...this.#message('join', opts), targets: rooms });
    }
    super.addSockets(opts, rooms);
  }

  override delSockets(opts: BroadcastOptions, rooms: Room[]): void {
    if (!opts.flags?.local) this.#hub.servers.send({ ...this.#message('leave', opts), targets: rooms });
    super.delSockets(opts, rooms);
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): void {
    if (!opts.flags?.local) this.#hub.servers.send({ ...this.#message('disconnect', opts), close });
    super.disconnectSockets(opts, close);
  }

  override async fetchSockets(opts: BroadcastOptions): Promise<any[]> {
    const local = super.fetchSockets(opts);
    if (opts.flags?.local) return local;
    const remote = await this.#collect(this.#message('fetchSockets', opts), opts.flags?.timeout);
    return [...(await local), ...remote];
  }

  override async sockets(rooms: Set<Room>): Promise<Set<SocketId>> {
    return new Set((await this.fetchSockets({ rooms })).map(socket => socket.id));
  }

  /** Returns the rooms of this namespace on all servers. */
  async allRooms(): Promise<Set<Room>> {
    return new Set([...this.rooms.keys(), ...(await this.#collect({ kind: 'allRooms', nsp: this.nsp.name }))]);
  }

  override serverSideEmit(packet: any[]): void {
    const message = { kind: 'serverSideEmit', nsp: this.nsp.name, data: packet };
    if (typeof packet.at(-1) !== 'function') return this.#hub.servers.send(message);
    const ack = packet.pop();
    const responses: unknown[] = [];
    void this.#request(message, value => responses.push(value.response)).then(failures => {
      if (!failures.length) return ack(null, responses);
      const counts = `only ${responses.length} responses received out of ${responses.length + failures.length}`;
      // After a timeout, applications compare the message with that of the Redis adapter.
      const late = failures.every(({ cause }) => cause === 'timeout');
      const error = noReply(late ? `timeout reached: ${counts}` : `${counts}: ${describe(failures)}`, failures);
      ack(late ? Object.assign(error, { cause: describe(failures) }) : error, responses);
    });
  }

  [receive](message: Message, reply: Reply): void {
    const { kind, type, data, flags, targets } = message;
    const opts = { rooms: new Set<Room>(message.rooms), except: new Set<Room>(message.except), flags };
    switch (kind) {
      case 'emit':
        return super.broadcast({ type, data }, opts);
      case 'emitWithAck':
        return this.#acknowledge({ type, data }, opts, reply);
      case 'join':
        return super.addSockets(opts, targets);
      case 'leave':
        return super.delSockets(opts, targets);
      case 'disconnect':
        return super.disconnectSockets(opts, message.close);
      case 'fetchSockets':
        return reply(this.#matching(opts).map(details));
      case 'allRooms':
        return reply([...this.rooms.keys()]);
      case 'serverSideEmit':
        return this.nsp._onServerSideEmit(message.id ? [...data, (response: unknown) => reply({ response })] : data);
      default:
        throw new Error(`the message ${kind} is not known; update @starlingmesh/client on this server`);
    }
  }

  /** Replies with the number of clients, and then with the acknowledgment of each. */
  #acknowledge(packet: any, opts: BroadcastOptions, reply: Reply): void {
    let missing = 0;
    let timer: NodeJS.Timeout | undefined;
    const counted = (clients: number) => {
      missing = clients;
      reply({ clients }, missing > 0);
      if (!missing) return;
      const sockets = this.#matching(opts);
      const forget = () => {
        for (const socket of sockets) socket.acks.delete(packet.id);
      };
      timer = setTimeout(forget, opts.flags?.timeout).unref();
    };
    super.broadcastWithAck(packet, opts, counted, response => {
      reply({ response }, --missing > 0);
      if (!missing) clearTimeout(timer);
    });
  }

  /** Returns the local sockets now. With the promise of fetchSockets(), later messages could change them first. */
  #matching(opts: BroadcastOptions): any[] {
    const sockets: any[] = [];
    (this as any).apply(opts, (socket: unknown) => sockets.push(socket));
    return sockets;
  }

  #message(kind: string, { rooms, except }: BroadcastOptions): Message {
    return { kind, nsp: this.nsp.name, rooms: [...rooms], except: except?.size ? [...except] : undefined };
  }

  #packet(kind: string, { type, data }: any, opts: BroadcastOptions): Message {
    return Object.assign(this.#message(kind, opts), { type, data, flags: opts.flags });
  }

  /** A server without the namespace replies with no value. */
  #request(message: Message, onValue: (value: any) => void, timeout = this.requestsTimeout): Promise<Failure[]> {
    const request = this.#hub.servers.request(message, { timeout, onReply: value => value && onValue(value) });
    this.requests.add(request);
    return request.finally(() => this.requests.delete(request));
  }

  /**
   * Joins the lists of the other servers. It first waits for those whose sidecar may be restarting, because their clients
   * are still connected. One that does not return has no sockets that this server can reach.
   */
  async #collect(message: Message, timeout = this.requestsTimeout, repeats = 2): Promise<any[]> {
    const { absences } = this.#hub.servers;
    const lists: unknown[][] = [];
    const absent = absences.size ? await absences.wait(timeout) : [];
    const all: Failure[] = absent.length
      ? absent.map(({ id, name }) => ({ id, name, cause: 'timeout' }))
      : await this.#request(message, list => lists.push(list), timeout);
    const failures = all.filter(({ cause }) => cause !== 'gone');
    if (!failures.length) {
      const hasLostServer = all.length > 0 || absences.size > 0;
      return hasLostServer && repeats ? this.#collect(message, timeout, repeats - 1) : lists.flat();
    }
    const event = failures.some(({ cause }) => cause === 'timeout') ? 'timeout reached' : 'error';
    throw noReply(`${event} while waiting for ${message.kind} response: ${describe(failures)}`, failures);
  }
}

function details({ id, handshake, rooms, data }: any) {
  // The store that express-socket.io-session adds has circular references.
  return { id, handshake: { ...handshake, sessionStore: undefined }, rooms: [...rooms], data };
}
