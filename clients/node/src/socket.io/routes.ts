/**
 * Sends the broadcasts of a busy room only to the servers that have members in it.
 *
 * By default a broadcast goes to all servers, so that a join is local and immediate. A server that sends much to a room asks
 * the others whether they have members. From then on, they report when they get the first one or lose the last one.
 */

import type { Message, Reply, Servers } from './servers.js';

/** A room is busy from this many broadcasts in a second. */
const BUSY = 50;

/** After this many seconds in which it was not busy, a room goes to all servers again. */
const QUIET = 10;

/** How many rooms are counted in a second, and how many have a route. Further ones go to all servers. */
const [COUNTED_MAX, ROUTES_MAX] = [100_000, 10_000];

/** Each receiver needs a copy. For more than this many, and more than half of all, one message to all is cheaper. */
const COPIES = 8;

interface Route {
  readonly servers: Set<string>;
  /** All servers have replied. */
  complete: boolean;
  /** The seconds since the room was busy. */
  quiet: number;
}

function keyOf(namespace: string, room: unknown): string {
  return JSON.stringify([namespace, room]); // a room can also be a number
}

export class Routes {
  /** Whether a broadcast has ever left out a server. */
  used = false;
  readonly #counts = new Map<string, number>();
  readonly #routes = new Map<string, Route>();
  /** The other servers that have a route for a room. */
  readonly #senders = new Map<string, Set<string>>();
  /** Resolves when these servers know that the room has members here. */
  readonly #joins = new Map<string, Promise<void>>();

  constructor(
    private readonly servers: Servers,
    private readonly hasMembers: (namespace: string, room: string) => boolean,
    private readonly gap: () => void,
  ) {}

  /** Counts a broadcast, and returns the servers that need it. Undefined means all. */
  select(namespace: string, rooms: ReadonlySet<string>): Set<string> | undefined {
    let selected = rooms.size ? new Set<string>() : undefined;
    for (const room of rooms) {
      const route = this.#count(keyOf(namespace, room));
      if (route?.complete) for (const id of route.servers) selected?.add(id);
      else selected = undefined;
    }
    const all = this.servers.others.size;
    if (!selected || selected.size >= all || selected.size > Math.max(COPIES, all / 2)) return undefined;
    this.used = true;
    return selected;
  }

  /** Reports that a room has got its first local member, or has lost its last one. */
  report(namespace: string, room: string, members: boolean): void {
    if (!this.#senders.size) return;
    const key = keyOf(namespace, room);
    const to = this.#senders.get(key);
    if (!to) return;
    if (!members) return this.servers.send({ kind: 'members', key, members }, to);
    const join = this.servers.request({ kind: 'members', key, members }, { to }).then(failures => {
      if (this.#joins.get(key) === join) this.#joins.delete(key);
      if (failures.length) this.gap();
    });
    this.#joins.set(key, join);
  }

  /** Returns a promise if other servers do not send some of these rooms to this one yet. */
  joined(namespace: string, rooms: Iterable<string>): Promise<void> | undefined {
    if (!this.#joins.size) return undefined;
    const joins = [...rooms].flatMap(room => this.#joins.get(keyOf(namespace, room)) ?? []);
    return joins.length ? Promise.all(joins).then(() => {}) : undefined;
  }

  /** Sends these rooms to all servers again, because any of them may get members. */
  widen(namespace: string, rooms: string[]): void {
    this.#drop(rooms.map(room => keyOf(namespace, room)));
  }

  widenAll(): void {
    this.#drop([...this.#routes.keys()]);
  }

  /** Forgets the routes of another server, by default all. */
  forget(id: string, keys: Iterable<string> = this.#senders.keys()): void {
    for (const key of keys) {
      const senders = this.#senders.get(key);
      if (senders?.delete(id) && !senders.size) this.#senders.delete(key);
    }
  }

  /** It must be called each second. */
  tick(): void {
    this.#counts.clear();
    this.#drop([...this.#routes].filter(([, route]) => ++route.quiet > QUIET).map(([key]) => key));
  }

  /** Returns false if the message is not about routes. */
  receive({ kind, key, keys, members }: Message, from: string, reply: Reply): boolean {
    if (kind === 'route') {
      this.#senders.getOrInsert(key, new Set()).add(from);
      reply(this.hasMembers(...(JSON.parse(key) as [string, string])));
    } else if (kind === 'members') {
      this.#routes.get(key)?.servers[members ? 'add' : 'delete'](from);
      reply();
    } else if (kind === 'unroute') {
      this.forget(from, keys);
    } else {
      return false;
    }
    return true;
  }

  #count(key: string): Route | undefined {
    const count = (this.#counts.get(key) ?? 0) + 1;
    const route = this.#routes.get(key);
    if (count > 1 || route || this.#counts.size < COUNTED_MAX) this.#counts.set(key, count);
    if (count < BUSY) return route;
    if (route) route.quiet = 0;
    else if (this.#routes.size < ROUTES_MAX) this.#ask(key);
    return route;
  }

  #ask(key: string): void {
    const route: Route = { servers: new Set(), complete: false, quiet: 0 };
    this.#routes.set(key, route);
    const onReply = (members: boolean, from: string) => members && route.servers.add(from);
    void this.servers.request({ kind: 'route', key }, { onReply }).then(failures => {
      if (!failures.length) route.complete = true;
      else if (this.#routes.get(key) === route) this.#drop([key]);
    });
  }

  #drop(candidates: string[]): void {
    const keys = candidates.filter(key => this.#routes.delete(key));
    for (const key of keys) this.#counts.delete(key);
    if (keys.length) this.servers.send({ kind: 'unroute', keys });
  }
}
