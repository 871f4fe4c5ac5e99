/** Which one-way messages must wait for a running ordered handler. */

import type { Request } from './gen/starling/v1/calls_pb.js';
import { nothing } from './waiting.js';

/** Requests that share a key run one after the other. */
export type Keys = readonly string[];

const NO_KEYS: Keys = [];

/** All sessions of an app share it, because a handler can outlast its session. */
export class Turns {
  /** The methods with an ordered handler. */
  readonly methods = new Set<string>();
  /** Starts the waiting requests of the present session. */
  resume: () => void = nothing;
  readonly #taken = new Set<string>(); // the keys of the running requests

  /** Returns the keys of the requests in a frame. They have none unless they are ordered. */
  keys({ method, oneWay, caller, callerId }: Request): Keys {
    if (!oneWay || !this.methods.has(method)) return NO_KEYS;
    // The ID of a sender changes when its sidecar restarts, and the first messages of a member can lack its name.
    return [`${callerId}/${method}`, `${caller}/${method}`];
  }

  isTaken(key: string): boolean {
    return this.#taken.has(key);
  }

  begin(keys: Keys): void {
    for (const key of keys) this.#taken.add(key);
  }

  end(keys: Keys): void {
    for (const key of keys) this.#taken.delete(key);
  }
}
