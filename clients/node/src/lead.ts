/** Roles, which one application in the cluster has at a time. */

import { type Cancelable, checked } from './calls.js';
import { type Connection, isInterruption } from './connection.js';
import type { CallUpdate } from './gen/starling/v1/session_pb.js';
import type { LeadResponse } from './gen/starling/v1/state_pb.js';
import { StarlingError } from './types.js';
import { after, nothing, type Outcome, onAbort, type Stop, sleep } from './waiting.js';

export interface LeadOptions extends Cancelable {
  /** Do not lead on the smaller side of a partition. */
  majority?: boolean;
}

/**
 * After the process was busy, the response that extends the role can be behind much other data. While data arrives, the
 * role lasts for a few more pauses. Together they are shorter than the second after which another node takes over.
 */
const CATCH_UP = { pauses: 8, pause: 100, silence: 1000 };

/** Calls work while this application has a role. App.lead() explains it. */
export async function lead<T>(
  connection: Connection,
  name: string,
  work: (signal: AbortSignal) => T | Promise<T>,
  options: LeadOptions,
): Promise<T> {
  const { majority, signal } = checked('lead', options);
  for (;;) {
    signal?.throwIfAborted();
    const applying = new AbortController();
    let lost: AbortController | undefined; // set while the application leads
    let working: Promise<void> | undefined;
    let outcome: Outcome<T> | undefined; // of work that has ended by itself
    let stopExpiry: Stop = nothing;
    const stopListening = onAbort(signal, () => {
      lost?.abort(signal?.reason);
      if (!lost) applying.abort();
    });
    const begin = async (ended: AbortSignal) => {
      let result: Outcome<T>;
      try {
        const value = await work(ended);
        result = () => value;
      } catch (error) {
        result = () => {
          throw error;
        };
      }
      if (!ended.aborted) outcome = result;
      applying.abort(); // only now another application may get the role
    };
    const lose = () => lost?.abort(new StarlingError('ROLE_LOST', `this application has lost the role ${name}`));
    const expire = (pauses: number) => {
      if (!pauses || performance.now() - connection.heardAt > CATCH_UP.silence) return lose();
      stopExpiry = after(CATCH_UP.pause, () => expire(pauses - 1));
    };
    const end = async () => {
      lose();
      stopExpiry();
      await working;
    };
    try {
      const responses = connection.call(
        { case: 'lead', value: { name, majority, resigns: true } },
        Infinity,
        applying.signal,
      );
      for await (const response of responses) {
        const { leading, validSeconds, resign } = (response as CallUpdate).update.value as LeadResponse;
        applying.signal.throwIfAborted();
        if (resign || (lost && !leading)) {
          await end();
          break; // responses that have arrived meanwhile are too old to begin the work again
        }
        if (!leading) continue;
        stopExpiry();
        if (validSeconds) stopExpiry = after(validSeconds * 1000, () => expire(CATCH_UP.pauses));
        if (lost) continue;
        lost = new AbortController();
        working = begin(lost.signal);
      }
    } catch (error) {
      if (!applying.signal.aborted && !(isInterruption(error) && connection.running)) throw error;
    } finally {
      await end();
      stopListening();
    }
    if (outcome) return outcome();
    await sleep(20, signal);
  }
}
