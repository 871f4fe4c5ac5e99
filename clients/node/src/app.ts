import { once } from 'node:events';
import { basename } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type AbcastOptions,
  type CallOptions,
  type Cancelable,
  type CastOptions,
  checked,
  content,
  duration,
  type MulticallOptions,
  type OwnerOptions,
  Roster,
  type StreamOptions,
  selector,
  type Targets,
  target,
  toMember,
  toResult,
  toResults,
  type WaitOptions,
} from './calls.js';
import { backoff, Connection } from './connection.js';
import type { MembersUpdate } from './gen/starling/v1/session_pb.js';
import { type Handler, type Logger, Server, type Subscription } from './server.js';
import type { Call } from './session.js';
import { Bucket, type Conflict, conflicts, type LeadOptions, lead } from './state.js';
import {
  isError,
  type Member,
  type MemberChange,
  type Node,
  type Result,
  Results,
  StarlingError,
  type Status,
} from './types.js';

export interface AppOptions {
  /** The path of the sidecar's socket. The default is STARLING_SOCKET, and then the usual places. */
  socket?: string;
  /** The application joins these groups, so that callers can select their members. */
  groups?: string[];
  /** The node publishes them, for example { http: '10.0.0.7:8080' }. Other nodes see them in Member.tags. */
  tags?: Record<string, string>;
  /** How many handlers run at the same time. Further requests wait in the sidecar. The default is 64. */
  handlers?: number;
  /** Receives warnings and errors. The default is the console. */
  logger?: Logger;
}

interface MembersOptions extends Targets, Cancelable {
  /** Also return members that are down or left. */
  includeGone?: boolean;
}

/** An application that calls methods on other nodes and serves methods. */
export class App {
  readonly #server: Server;
  readonly #connection: Connection;

  /** Creates an app. It connects to the sidecar when it starts. The name is for logs and the status of the sidecar. */
  constructor(name = basename(process.argv[1] ?? 'node'), options: AppOptions = {}) {
    this.#server = new Server(new Set(options.groups), options.tags ?? {}, options.logger ?? console);
    this.#connection = new Connection(options.socket ?? '', name, options.handlers ?? 64, this.#server);
  }

  /** The local node. Its name is empty until the app has started. */
  get node(): Node {
    return this.#connection.node;
  }

  /**
   * Serves a method with a function, which can be async.
   *
   * The function receives a Request. It returns a string, bytes, or a value that JSON can encode. To return an error, it
   * throws an AppError. If a group is given, the application joins it.
   */
  handle<T = any>(method: string, handler: Handler<T>, options: { group?: string } = {}): void {
    if (this.#server.methods.has(method)) throw new Error(`the method ${method} already has a handler`);
    this.#server.methods.set(method, handler);
    if (options.group) this.#server.groups.add(options.group);
    void this.#connection.register();
  }

  /**
   * Calls a function with each Event of a topic, one after the other.
   *
   * onGap is called when messages may have been missed, for example after a reconnection. An application that builds
   * state from the messages, such as a cache, must discard the state there. Later events wait until the promise that it
   * returns is settled.
   */
  subscribe<T = any>(topic: string, received: Subscription<T>['received'], options: Pick<Subscription, 'onGap'>): void {
    const onGap = options?.onGap; // JavaScript code may have omitted the options
    if (typeof onGap !== 'function') {
      throw new TypeError('subscribe needs onGap: a function that is called when messages may have been missed');
    }
    if (this.#server.subscriptions.has(topic)) throw new Error(`the topic ${topic} already has a subscription`);
    this.#server.subscriptions.set(topic, { received, onGap });
    void this.#connection.register();
  }

  /** Ends the subscription to a topic. */
  unsubscribe(topic: string): void {
    this.#server.subscriptions.delete(topic);
    void this.#connection.register();
  }

  /** Waits for the sidecar, and registers the handlers and subscriptions. The app then reconnects until close(). */
  start({ timeout = 30_000, signal }: { timeout?: number } & Cancelable = {}): Promise<void> {
    return this.#connection.start(timeout, signal);
  }

  /** Accepts no more requests, waits at most `timeout` milliseconds for running handlers, and disconnects. */
  async close({ timeout = 5000 } = {}): Promise<void> {
    const done = new AbortController();
    await Promise.race([this.#drain(), sleep(timeout, undefined, { signal: done.signal }).catch(() => {})]);
    done.abort();
    await this.#connection.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Starts, serves until the process receives SIGTERM or SIGINT (Ctrl-C), and closes. */
  async run(): Promise<void> {
    const stop = new AbortController();
    const abort = () => stop.abort();
    process.once('SIGTERM', abort).once('SIGINT', abort);
    try {
      await this.start({ signal: stop.signal });
      if (!stop.signal.aborted) await once(stop.signal, 'abort');
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    } finally {
      process.off('SIGTERM', abort).off('SIGINT', abort);
      await this.close();
    }
  }

  /** Calls a method on one node: { node: 'node-2' }, or the owner of a key: { key: 'user:42' }. */
  async call<T = any>(method: string, value: unknown, options: CallOptions): Promise<Result<T>> {
    options = checked('call', options);
    const { timeout = 5000, retry, signal, metadata } = options;
    const request = { method, target: target(options), ...content(value, metadata) };
    const attempts = new Attempts(timeout, signal);
    for (;;) {
      let outcome: Result | StarlingError;
      try {
        outcome = toResult((await this.#connection.ask('call', request, attempts.left, signal)).verdict);
      } catch (error) {
        if (!isError(error, 'NO_OWNER')) throw error; // the application that serves the method may be restarting
        outcome = error;
      }
      if (retry && outcome.executed === 'no' && (await attempts.next())) continue;
      if (outcome instanceof StarlingError) throw outcome;
      return outcome;
    }
  }

  /** Calls a method on all nodes, or on selected ones, and returns one result for each. */
  async multicall<T = any>(method: string, value?: unknown, options: MulticallOptions = {}): Promise<Results<T>> {
    const { timeout = 5000, retry, signal, minReplies = 0 } = checked('multicall', options);
    const request = multicallRequest(method, value, options);
    const attempts = new Attempts(timeout, signal);
    let results = toResults(await this.#connection.ask('multicall', request, timeout, signal));
    while (retry) {
      const executed = new Set(results.filter(r => r.executed !== 'no').map(r => r.nodeId)); // by any application
      const nodes = [...new Set(results.map(r => r.nodeId))].filter(id => !executed.has(id));
      const missing = Math.max(0, minReplies - results.replies.length);
      if (!nodes.length || (minReplies && !missing) || !(await attempts.next())) break;
      const targets = selector({ nodes, applications: options.applications });
      const again = { ...request, targets, minReplies: missing };
      try {
        const newer = toResults(await this.#connection.ask('multicall', again, attempts.left, signal));
        const kept = results.filter(r => !newer.some(n => n.nodeId === r.nodeId));
        const sorted = [...kept, ...newer].sort((a, b) => Number(a.node > b.node) - Number(a.node < b.node));
        results = new Results(sorted, results.extra, results.snapshot);
      } catch {
        signal?.throwIfAborted();
        break; // the results so far are worth more than the error
      }
    }
    return results;
  }

  /** Like multicall(), but yields each result as soon as it is known. If the loop ends early, the rest is canceled. */
  async *multicallStream<T = any>(
    method: string,
    value?: unknown,
    options: StreamOptions = {},
  ): AsyncGenerator<Result<T>, void, undefined> {
    const request = multicallRequest(method, value, checked('multicallStream', options));
    const call: Call = { case: 'multicallStream', value: request };
    for await (const response of this.#connection.call(call, options.timeout ?? 5000, options.signal)) {
      if (!('verdict' in response)) return;
      yield toResult(response.verdict);
    }
  }

  /** Sends a message to a method on one node, and does not wait for the node. The message can be lost. */
  async cast(method: string, value: unknown, options: CastOptions): Promise<void> {
    options = checked('cast', options);
    const request = { method, target: target(options), ...content(value, options.metadata) };
    await this.#connection.ask('cast', request, 5000, options.signal);
  }

  /** Sends a message to a method on all nodes, or on selected ones. There are results only with the option confirm. */
  abcast(method: string, value?: unknown, options: AbcastOptions = {}): Promise<Results> {
    return this.#abcast({ method }, value, options);
  }

  /** Sends a message to all subscriptions to a topic. There are results only with the option confirm. */
  publish(topic: string, value?: unknown, options: AbcastOptions = {}): Promise<Results> {
    return this.#abcast({ topic }, value, options);
  }

  async #abcast(to: { method: string } | { topic: string }, value: unknown, options: AbcastOptions): Promise<Results> {
    const { confirm, timeout = 5000, signal, metadata } = checked('abcast', options);
    const request = { ...to, confirm, targets: selector(options), ...content(value, metadata) };
    return toResults(await this.#connection.ask('abcast', request, timeout, signal));
  }

  /** Returns the alive and suspect members, sorted by name. includeGone adds those that are down or left. */
  async members(options: MembersOptions = {}): Promise<Member[]> {
    const { includeGone, signal, ...targets } = checked('members', options);
    const done = await this.#connection.ask('listMembers', { select: selector(targets), includeGone }, 5000, signal);
    return done.members.map(toMember);
  }

  /** Yields the change "up" for each member, and then every change, until the app is closed. */
  async *watch({ signal }: Cancelable = {}): AsyncGenerator<MemberChange, void, undefined> {
    const roster = new Roster();
    for await (const response of this.#connection.follow({ case: 'watchMembers', value: {} }, signal)) {
      yield* roster.update(response as MembersUpdate);
    }
  }

  /** Returns the member that owns a key, among those in the group and those that serve the method, if these are given. */
  async owner(key: string, options: OwnerOptions = {}): Promise<Member> {
    const { group, method, signal } = checked('owner', options);
    return toMember((await this.#connection.ask('getOwner', { key: { key, group }, method }, 5000, signal)).member);
  }

  /** Returns whether the local node owns a key. In a partition, one node on each side owns it. */
  async owns(key: string, options: OwnerOptions = {}): Promise<boolean> {
    try {
      return (await this.owner(key, options)).self;
    } catch (error) {
      if (isError(error, 'NO_OWNER')) return false;
      throw error;
    }
  }

  /**
   * Waits until `count` members are alive, including the local node. Returns false if the timeout is reached first.
   *
   * 0 waits for the number that discovery expects.
   */
  async waitForPeers(count = 0, options: WaitOptions = {}): Promise<boolean> {
    const { timeout = 30_000, stableFor, signal, ...targets } = checked('waitForPeers', options);
    const request = { count, select: selector(targets), stableFor: stableFor ? duration(stableFor) : '' };
    return (await this.#connection.ask('awaitPeers', request, timeout, signal)).satisfied;
  }

  /** Returns a set of entries that all nodes share, for example who is online. */
  bucket<T = any>(name: string): Bucket<T> {
    return new Bucket(this.#connection, name);
  }

  /**
   * Returns the keys that nodes have written at the same time, usually during a partition, in one bucket or in all.
   *
   * A conflict ends when an application writes the key again. There are at most about 1 MiB of values. After you have
   * written these keys, call it again for the next ones.
   */
  conflicts(bucket = ''): Promise<Conflict[]> {
    return conflicts(this.#connection, bucket);
  }

  /**
   * Waits until this application has a role, which one application in the cluster has at a time, and then calls work.
   * When work ends, lead() gives the role back and returns the result of work.
   *
   * If the application loses the role, the signal aborts, and lead() waits for the role again after work has ended.
   * Another application can lead by then, so work must end soon. This also happens when the sidecar stops, or does not
   * respond for three seconds. Another node takes over a second later at the earliest.
   *
   * Each side of a partition has a leader. With { majority: true }, the leader on the smaller side stops when it
   * notices the partition, which can take some seconds. If work must never run
   * twice, use a lock of etcd or a Lease of Kubernetes.
   */
  lead<T>(role: string, work: (signal: AbortSignal) => T | Promise<T>, options: LeadOptions = {}): Promise<T> {
    return lead(this.#connection, role, work, options);
  }

  /** Returns the status of the local node. */
  async status({ signal }: Cancelable = {}): Promise<Status> {
    const s = await this.#connection.ask('getStatus', {}, 5000, signal);
    const { alive, suspect, down, left, majority, ready, draining, version } = s;
    const [uptime, stable] = [s.uptimeSeconds * 1000, s.stableSeconds * 1000];
    return { node: toMember(s.self), alive, suspect, down, left, majority, ready, draining, version, uptime, stable };
  }

  async #drain(): Promise<void> {
    await this.#connection.register(true);
    await this.#server.idle();
    await this.#connection.register(true); // the sidecar responds after it has read the replies
  }
}

/** The time for a call that can be repeated until its timeout. */
class Attempts {
  readonly #deadline: number;
  readonly #pause = backoff();

  constructor(
    timeout: number,
    private readonly signal?: AbortSignal,
  ) {
    this.#deadline = performance.now() + timeout;
  }

  get left(): number {
    return this.#deadline - performance.now();
  }

  /** Waits before the next attempt. Returns false if there is no time for it. */
  async next(): Promise<boolean> {
    const pause = this.#pause();
    if (pause >= this.left) return false;
    await sleep(pause, undefined, this.signal && { signal: this.signal }).catch(() => this.signal?.throwIfAborted());
    return true;
  }
}

function multicallRequest(method: string, value: unknown, options: StreamOptions) {
  return { method, targets: selector(options), minReplies: options.minReplies, ...content(value, options.metadata) };
}
