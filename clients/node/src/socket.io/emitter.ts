/**
 * Sends to the clients of Socket.IO servers from a process that is no server. It needs no package of Socket.IO.
 *
 * An emitter only publishes. It holds no entry and has no subscription, so no server ever waits for it.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { App } from '../index.js';
import { connect } from './connect.js';
import { encodeMessage } from './encoding.js';
import { type CommonOptions, type Settings, toSettings } from './options.js';
import { Streams } from './streams.js';

export type EmitterOptions = CommonOptions;

type Rooms = string | readonly string[];
type Events = Record<string, any>;
type Arguments<Listener> = Listener extends (...args: infer A) => any ? A : never;
type AnyEvents = Record<string, (...args: any[]) => void>;

/** The type of a packet with an event, in the protocol of Socket.IO. */
const EVENT = 2;

/** Socket.IO refuses these names. */
const RESERVED = ['connect', 'connect_error', 'disconnect', 'disconnecting', 'newListener', 'removeListener'];

/** The connection that an emitter shares with its operators. */
class Publisher {
  readonly ready: Promise<void>;
  readonly #app: App;
  readonly #streams: Streams;
  readonly #stop = new AbortController();
  #closing: Promise<void> | undefined;

  constructor(private readonly settings: Settings) {
    const { name, socket, logger } = settings;
    this.#app = new App('socket.io-emitter', { socket, logger });
    this.#streams = new Streams(this.#app, name, undefined, logger);
    this.ready = connect(this.#app, this.#stop.signal, logger, async () => this.#streams.start());
  }

  send(message: { kind: string; [field: string]: unknown }): void {
    if (this.#closing) throw new Error('the emitter is closed');
    this.#streams.send(encodeMessage(message, this.settings.parser, message.kind === 'emit'));
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      const limit = sleep(this.settings.timeout, undefined, { signal: this.#stop.signal }).catch(() => {});
      await Promise.race([this.#streams.flush(), limit]);
      this.#stop.abort();
      await this.#app.close({ timeout: 100 });
      this.#streams.start(); // logs the messages that were never sent
    })();
    return this.#closing;
  }
}

interface Selection {
  readonly nsp: string;
  readonly rooms: readonly string[];
  readonly except: readonly string[];
  readonly flags: { volatile?: boolean; compress?: boolean };
}

function toNamespace(name: string): Selection {
  return { nsp: name.startsWith('/') ? name : `/${name}`, rooms: [], except: [], flags: {} };
}

function refuseAcknowledgment(args: unknown[]): void {
  if (typeof args.at(-1) === 'function') throw new TypeError('an emitter cannot receive acknowledgments; use a server');
}

/** A selection of clients. Its methods have the meaning that they have in a server of Socket.IO. */
export class BroadcastOperator<EmitEvents extends Events = AnyEvents> {
  readonly #publisher: Publisher;
  readonly #selection: Selection;

  /** Use the methods of an Emitter to get one. */
  constructor(publisher: Publisher, selection: Selection) {
    this.#publisher = publisher;
    this.#selection = selection;
  }

  /** Selects all clients of another namespace. */
  of(namespace: string): BroadcastOperator<EmitEvents> {
    return this.#with(toNamespace(namespace));
  }

  to(rooms: Rooms): BroadcastOperator<EmitEvents> {
    return this.#with({ rooms: this.#selection.rooms.concat(rooms) });
  }

  in(rooms: Rooms): BroadcastOperator<EmitEvents> {
    return this.to(rooms);
  }

  except(rooms: Rooms): BroadcastOperator<EmitEvents> {
    return this.#with({ except: this.#selection.except.concat(rooms) });
  }

  get volatile(): BroadcastOperator<EmitEvents> {
    return this.#with({ flags: { ...this.#selection.flags, volatile: true } });
  }

  compress(compress: boolean): BroadcastOperator<EmitEvents> {
    return this.#with({ flags: { ...this.#selection.flags, compress } });
  }

  /** Sends an event to the selected clients. It throws an error if the arguments cannot be encoded. */
  emit<Name extends keyof EmitEvents>(event: Name, ...args: Arguments<EmitEvents[Name]>): true {
    if (RESERVED.includes(event as string)) throw new Error(`Socket.IO reserves the event name ${String(event)}`);
    refuseAcknowledgment(args);
    this.#send('emit', { type: EVENT, data: [event, ...args] });
    return true;
  }

  socketsJoin(rooms: Rooms): void {
    this.#send('join', { targets: [rooms].flat() });
  }

  socketsLeave(rooms: Rooms): void {
    this.#send('leave', { targets: [rooms].flat() });
  }

  disconnectSockets(close = false): void {
    this.#send('disconnect', { close });
  }

  /** Sends an event to the namespace in each server. */
  serverSideEmit(event: string, ...args: unknown[]): void {
    refuseAcknowledgment(args);
    this.#send('serverSideEmit', { data: [event, ...args] });
  }

  #with(changes: Partial<Selection>): BroadcastOperator<EmitEvents> {
    return new BroadcastOperator(this.#publisher, { ...this.#selection, ...changes });
  }

  #send(kind: string, fields: object): void {
    this.#publisher.send({ kind, ...this.#selection, ...fields });
  }
}

/**
 * Selects all clients of a namespace. It connects to its sidecar in the background, and reconnects until close().
 * Up to 64 MiB of messages wait meanwhile.
 */
export class Emitter<EmitEvents extends Events = AnyEvents> extends BroadcastOperator<EmitEvents> {
  readonly #publisher: Publisher;

  constructor(options: EmitterOptions = {}, namespace = '/') {
    const selection = toNamespace(namespace);
    const publisher = new Publisher(toSettings('Emitter', options));
    super(publisher, selection);
    this.#publisher = publisher;
  }

  /** Resolves when the emitter has connected to its sidecar, or is closed. */
  init(): Promise<void> {
    return this.#publisher.ready;
  }

  /** Waits until the sidecar has accepted all messages, at most for requestsTimeout, and disconnects. */
  close(): Promise<void> {
    return this.#publisher.close();
  }
}
