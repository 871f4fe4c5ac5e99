/**
 * The calls of an application, from the moment they are made until the sidecar has ended them.
 *
 * A call waits here while there is no connection, and while the sidecar has as many open calls as it allows.
 */

import type { Batch } from './batch.js';
import { CALL_MAX, DEFAULT_TIMEOUT, duration } from './calls.js';
import { type Call, type Callback, failure, type Response, type Session } from './session.js';
import type { StarlingError } from './types.js';
import { after, backoff, FOREVER, type Link, nothing, type Outcome, onAbort, Queue, type Stop } from './waiting.js';

/** The longest wait for members that the sidecar accepts. */
export const AWAIT_MAX = 3_600_000;

/** How many milliseconds after its timeout the response to a call may arrive. Normally it arrives before the timeout. */
const GRACE = 1000;

/**
 * Limits of the batches that the sidecar has not accepted yet. If they are too small, a publisher waits for round trips.
 * If they are too large, the processes of a node together exceed api.calls_max. A single message can be larger.
 */
const WINDOW = { first: 8, most: 32, bytes: 128 << 10 };

/** The same since revision 4 of the API. Such a sidecar lets a message wait, and does not refuse it. */
const WIDE_WINDOW = { messages: 256, bytes: 1 << 20 };

/** For this many milliseconds after a refusal, messages are sent one by one, so that none overtakes a refused one. */
const CAREFUL = 10_000;

/** With these errors, the sidecar has not started a call, and will accept it later. */
const BUSY = new Set(['TOO_MANY_CALLS', 'CASTS_TOO_FAST', 'WRITES_TOO_FAST']);

/** A batch of more bytes is worth a write of its own. */
const LARGE = 8 << 10;

const UNSEALED: Call = { case: 'cast', value: {} };

const MESSAGES = new Set<Call['case']>(['cast', 'abcast', 'putEntry', 'addToEntry', 'holdEntry', 'deleteEntry']);
const QUERIES = new Set<Call['case']>(['listMembers', 'getOwner', 'getStatus']); // they never count as open calls
const STREAMS = new Set<Call['case']>(['watchMembers', 'watchEntries', 'lead']);

/** What the outbox knows about the connection. */
export interface Line {
  /** Set while the application is registered. */
  readonly session: Session | undefined;
  /** Why there is no session. */
  readonly why: StarlingError;
  /** How many changes of the registration were requested, and how many of them the sidecar has responded to. */
  readonly changes: { readonly requested: number; readonly settled: number };
}

/** Calls that are sent in the order in which they were made. */
class Lane extends Queue<Operation> {
  /** When a call was last sent or completed. */
  movedAt = -Infinity;
  /** Set during the pause after a refusal. */
  resume: Stop | undefined;
  pause = backoff(5, 200);
}

interface Operation {
  /** It is set when the call is first sent. */
  number: number;
  /** That of a batch has no data until it is sent. */
  call: Call;
  readonly batch: Batch | undefined;
  readonly signal: AbortSignal | undefined;
  readonly madeAt: number;
  readonly lane: Lane;
  readonly timeout: number;
  /** A message without a timeout of the caller waits as long as the messages before it make progress. */
  readonly patient: boolean;
  /** It waits for the response to this change of the registration, so that it reaches a new handler or subscription. */
  readonly change: number;
  deadline: number;
  receive: ((response: Outcome<Response>) => void) | undefined; // undefined after the end
  link: Link<Operation> | undefined; // set while it waits
  cancel: Stop | undefined; // set while the sidecar has it
  refusal: Outcome<Response> | undefined;
  stopTimer: Stop;
  stopListening: Stop;
}

export class Outbox {
  readonly #messages = new Lane();
  readonly #calls = new Lane();
  readonly #queries = new Lane();
  readonly #lanes = [this.#queries, this.#messages, this.#calls];
  #lastNumber = 0;
  #open = 0; // calls that count for the limit of the sidecar
  #streams = 0; // those of them that stay open
  #window = WINDOW.first;
  #unaccepted = 0; // messages
  #unacceptedBytes = 0;
  #refusedAt = -Infinity;
  #gathering = false; // the last batch is sent after the code that is running now

  constructor(private readonly line: Line) {}

  /** Whether the sidecar has accepted all messages. */
  get flushed(): boolean {
    return !this.#messages.size && !this.#unaccepted;
  }

  /** Makes a call, and passes each response or an error to receive. The returned function cancels the call. */
  submit(
    call: Call,
    timeout: number | undefined,
    signal: AbortSignal | undefined,
    receive: (response: Outcome<Response>) => void,
  ): Stop {
    signal?.throwIfAborted();
    const op = this.#create(call, timeout, signal, receive, undefined, this.line.changes.requested);
    op.link = op.lane.add(op);
    if (this.#gathering && op.lane !== this.#messages) this.#sendLane(this.#messages); // they were made earlier
    this.#sendLane(op.lane);
    return () => this.#end(op);
  }

  /** Like submit(). Behind other messages, it waits for those that the running code sends next. */
  submitBatch(batch: Batch, timeout: number | undefined, signal: AbortSignal | undefined): void {
    const lane = this.#messages;
    const op = this.#create(UNSEALED, timeout, signal, batch.receive, batch, this.line.changes.requested);
    // Small batches are written together.
    if (lane.last?.item.batch && lane.last.item.batch.size > LARGE) this.#sendLane(lane);
    op.link = lane.add(op);
    if (!this.#unaccepted) return this.#sendLane(lane);
    if (this.#gathering) return;
    this.#gathering = true;
    process.nextTick(() => {
      this.#gathering = false;
      this.line.session?.together(() => this.#sendLane(lane));
    });
  }

  /** Returns whether a new message can share the place and the timeout of a batch. */
  join(batch: Batch): boolean {
    const op = this.#messages.last?.item;
    if (op?.batch !== batch || op.change !== this.line.changes.requested) return false;
    if (op.timeout === Infinity) return true;
    const now = performance.now();
    if (now > op.madeAt + op.timeout / 100) return false; // the timeout of the first message would be much longer
    op.deadline = now + op.timeout;
    return true;
  }

  /** Sends the calls that can be sent now. */
  send(): void {
    for (const lane of this.#lanes) this.#sendLane(lane);
  }

  /** Ends all calls that have not been sent. */
  fail(error: Outcome<never>): void {
    for (const lane of this.#lanes) {
      lane.resume?.();
      lane.resume = undefined;
      while (lane.first) this.#end(lane.first.item, error);
    }
  }

  #create(
    call: Call,
    timeout: number | undefined,
    signal: AbortSignal | undefined,
    receive: Operation['receive'],
    batch: Batch | undefined,
    change: number,
  ): Operation {
    const lane = MESSAGES.has(call.case) ? this.#messages : QUERIES.has(call.case) ? this.#queries : this.#calls;
    const patient = timeout === undefined && lane === this.#messages;
    timeout = (timeout ?? 0) >= FOREVER ? Infinity : (timeout ?? DEFAULT_TIMEOUT);
    const madeAt = performance.now();
    const op: Operation = {
      number: Infinity,
      call,
      batch,
      signal,
      madeAt,
      lane,
      timeout,
      patient,
      change,
      deadline: madeAt + timeout,
      receive,
      link: undefined,
      cancel: undefined,
      refusal: undefined,
      stopTimer: after(timeout, () => this.#expire(op)),
      stopListening: signal ? onAbort(signal, () => this.#end(op, () => signal.throwIfAborted() as never)) : nothing,
    };
    return op;
  }

  /** Puts the first messages of a batch before it, if the sidecar does not accept it whole. Returns whether it was so. */
  #split(op: Operation, session: Session): boolean {
    const part = op.batch?.split(session.batchBytes);
    if (!part) return false;
    const timeout = op.patient ? undefined : op.deadline - performance.now();
    const first = this.#create(UNSEALED, timeout, op.signal, part.receive, part, op.change);
    first.link = op.lane.add(first, op.link);
    return true;
  }

  #sendLane(lane: Lane): void {
    while (lane.first && !lane.resume) {
      const op = lane.first.item;
      const { session, changes } = this.line;
      if (!session || session.congested || op.change > changes.settled || !this.#hasRoom(op, session)) return;
      if (this.#split(op, session)) continue;
      lane.shift();
      op.link = undefined;
      try {
        this.#start(op, session);
      } catch (error) {
        this.#end(op, () => {
          throw error;
        });
      }
    }
  }

  #hasRoom({ call, lane, batch }: Operation, { callsMax, node }: Session): boolean {
    if (lane === this.#queries) return true;
    if (this.#open >= callsMax && this.#streams < callsMax) return false; // waiting for streams would never end
    if (lane === this.#calls) return true;
    if (performance.now() < this.#refusedAt + CAREFUL && this.#unaccepted) return false;
    if (batch && node.revision >= 4) {
      return (
        this.#unaccepted < Math.min(WIDE_WINDOW.messages, callsMax / 2) && this.#unacceptedBytes < WIDE_WINDOW.bytes
      );
    }
    // An older sidecar may refuse this message and accept the next one. That must not happen to those with noWait.
    if (batch && !batch.receivers.length) return !this.#unaccepted;
    return isConfirmed(call) || (this.#unaccepted < this.#window && this.#unacceptedBytes < WINDOW.bytes);
  }

  #start(op: Operation, session: Session): void {
    if (op.batch) op.call = op.batch.seal();
    if (op.number === Infinity) op.number = ++this.#lastNumber;
    const { call, lane, deadline } = op;
    const now = performance.now();
    if (op.patient) op.deadline = now + op.timeout;
    const rolling = call.value && 'rolling' in call.value && call.value.rolling;
    if (rolling) op.deadline = now + (rolling.totalTimeout ? Number.parseInt(rolling.totalTimeout, 10) : Infinity);
    if (!op.refusal) lane.movedAt = now;
    const open = Number(lane !== this.#queries);
    const stream = Number(STREAMS.has(call.case));
    const message = Number(lane === this.#messages && !isConfirmed(call));
    const count = (sign: number) => {
      this.#open += sign * open;
      this.#streams += sign * stream;
      this.#unaccepted += sign * message;
      this.#unacceptedBytes += sign * message * size;
    };
    const respond: Callback = (response, end) => {
      if (end === undefined) return op.receive?.(response);
      count(-1); // also after a cancellation, the sidecar counts the call until now
      op.cancel = undefined;
      if (BUSY.has(end) && !stream) return this.#refused(op, response, deadline);
      lane.movedAt = performance.now();
      if (op.refusal) lane.pause = backoff(5, 200);
      if (message) this.#window = Math.min(this.#window + 1 / this.#window, WINDOW.most);
      this.#end(op, response);
    };
    const { id, size } = session.start(rolling ? call : limit(call, op.deadline - now), respond, op.batch?.count);
    count(1);
    op.cancel = () => session.cancel(id);
  }

  /** Puts a call back to its place, and pauses its lane. */
  #refused(op: Operation, refusal: Outcome<Response>, deadline: number): void {
    const { lane } = op;
    if (lane === this.#messages) [this.#refusedAt, this.#window] = [performance.now(), 1];
    if (!op.receive) return;
    op.refusal = refusal;
    op.deadline = deadline;
    let next = lane.first;
    while (next && next.item.number < op.number) next = next.next;
    op.link = lane.add(op, next);
    lane.resume ??= after(lane.pause(), () => {
      lane.resume = undefined;
      this.#sendLane(lane);
    });
  }

  #expire(op: Operation): void {
    let end = op.deadline;
    // The sidecar can delay a message as well.
    if (op.patient && !(op.cancel && isConfirmed(op.call))) end = Math.max(end, op.lane.movedAt + op.timeout);
    if (op.cancel) end = Math.max(end, op.deadline) + GRACE;
    const left = end - performance.now();
    if (left > 0) op.stopTimer = after(left, () => this.#expire(op));
    else if (op.cancel) this.#end(op, failure('NO_RESPONSE', 'the sidecar did not respond in time', 'maybe'));
    else this.#end(op, this.#whyNotSent(op));
  }

  #whyNotSent({ lane, refusal }: Operation): Outcome<Response> {
    const { session, why } = this.line;
    if (!session) return failure(why.code, why.message);
    if (refusal) return refusal;
    if (!lane.resume && (this.#open < session.callsMax || lane === this.#queries)) {
      return failure('NO_RESPONSE', 'the sidecar did not accept the earlier calls in time; nothing was sent');
    }
    const limits = 'api.app_calls_max, api.calls_max';
    return failure('TOO_MANY_CALLS', `other calls filled the limit (${limits}) until the timeout; nothing was sent`);
  }

  #end(op: Operation, outcome?: Outcome<Response>): void {
    const { receive } = op;
    if (!receive) return;
    op.receive = undefined;
    op.stopTimer();
    op.stopListening();
    op.cancel?.();
    if (op.link) op.lane.remove(op.link);
    if (outcome) receive(outcome);
  }
}

function isConfirmed(call: Call): boolean {
  return call.case === 'abcast' && (call.value.confirm ?? 'none') !== 'none';
}

/** Sets the timeout of a call whose message has one. */
function limit(call: Call, left: number): Call {
  switch (call.case) {
    case 'call':
    case 'multicall':
    case 'multicallStream':
    case 'abcast':
    case 'awaitPeers':
      call.value.timeout = duration(left < Infinity ? left : CALL_MAX);
  }
  return call;
}
