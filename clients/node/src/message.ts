/**
 * A message of a topic, or a batch of them, that waits for its subscription.
 *
 * It keeps no object of the frame. If many of those stay alive, V8 allocates all further ones in its old generation, where
 * also the frames of dropped messages stay for long.
 */

import type { Event as EventFrame } from './gen/starling/v1/calls_pb.js';
import type { Account, Ledger } from './ledger.js';
import { Unpacker } from './packing.js';
import { Event, Payload } from './types.js';
import type { Outcome } from './waiting.js';

/** The bytes that a message, and each pair of its metadata, counts in addition to its content. */
const [MESSAGE_SIZE, PAIR_SIZE] = [1024, 64];

/** Up to this many bytes, a payload is kept as a string, which needs much less memory than a Buffer. */
const TINY = 64;

type Header = Pick<EventFrame, 'topic' | 'origin' | 'originId'> & { contentType: string };

/** What the messages of one session share. */
export class Source {
  #last: Header | undefined;

  constructor(
    readonly processed: (id: number, bytes: number, outcome: Outcome) => void,
    readonly ledger: Ledger,
  ) {}

  /** Returns the header of a message. Consecutive messages mostly have the same one. */
  header({ topic, origin, originId, payload }: EventFrame): Header {
    const last = this.#last;
    const contentType = payload?.contentType ?? '';
    if (last?.topic === topic && last.originId === originId && last.origin === origin) {
      if (last.contentType === contentType) return last;
    }
    this.#last = { topic, origin, originId, contentType };
    return this.#last;
  }
}

export class Message {
  /** The bytes of memory that it counts. */
  readonly size: number;
  /** How often event() can be called. */
  readonly count: number;
  readonly #id: number;
  #unpacker: Unpacker | undefined;
  #account: Account | undefined;
  readonly #packed: boolean;
  readonly #source: Source;
  readonly #header: Header;
  #data: Buffer | string;
  #copied = false;
  readonly #metadata: Record<string, string> | undefined;

  constructor(frame: EventFrame, source: Source) {
    const received = (frame.payload?.body.value as Uint8Array | undefined) ?? new Uint8Array();
    const data = Buffer.isBuffer(received)
      ? received
      : Buffer.from(received.buffer, received.byteOffset, received.length);
    const header = source.header(frame);
    let pairs = 0;
    for (const key in frame.metadata) pairs += PAIR_SIZE + key.length + (frame.metadata[key]?.length ?? 0);
    this.size =
      MESSAGE_SIZE + data.length + pairs + header.topic.length + header.origin.length + header.contentType.length;
    this.count = frame.count || 1;
    this.#packed = frame.count > 0;
    this.#id = frame.id;
    this.#source = source;
    this.#header = header;
    this.#data = data;
    this.#metadata = pairs ? frame.metadata : undefined;
    if (data.buffer.byteLength > Buffer.poolSize) this.detach(); // the application can keep the payload
  }

  /** Copies the payload, which otherwise keeps all bytes in memory that arrived together with it. */
  detach(): void {
    if (this.#copied) return;
    const data = this.#bytes();
    this.#data = data.length <= TINY ? data.toString('latin1') : (Uint8Array.prototype.slice.call(data) as Buffer);
    this.#copied = true;
  }

  /** Whether the sender waits for the subscription. */
  get awaited(): boolean {
    return this.#id !== 0;
  }

  /** Returns the next event. */
  event(): Event {
    const { topic, origin, originId, contentType } = this.#header;
    if (this.#packed) this.#unpacker ??= new Unpacker(this.#bytes());
    const payload = new Payload(this.#unpacker ? this.#unpacker.next() : this.#bytes(), contentType);
    return new Event(topic, payload, { origin, originId, metadata: this.#metadata ? { ...this.#metadata } : {} });
  }

  #bytes(): Buffer {
    return typeof this.#data === 'string' ? Buffer.from(this.#data, 'latin1') : this.#data;
  }

  /** Counts it in the ledger, unless its sender waits: such a message cannot be dropped. */
  queued(): void {
    const bytes = this.#data.length;
    if (bytes && !this.awaited) this.#account = this.#source.ledger.queued(this.#header.topic, bytes);
  }

  /** It must be called exactly once. */
  processed(outcome: Outcome): void {
    const bytes = this.#data.length;
    this.#source.processed(this.#id, this.#account?.processed(bytes) ?? bytes, outcome);
  }
}
