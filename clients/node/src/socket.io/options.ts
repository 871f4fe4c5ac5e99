/** The options that the adapter and the emitter share. */

import type { Parser } from './encoding.js';
import type { Logger } from './streams.js';

export interface CommonOptions {
  /** Servers and emitters with the same key reach each other. Give each application its own. Default: "socket.io". */
  key?: string;
  /** The milliseconds that fetchSockets(), serverSideEmit() and close() wait for other servers. The default is 5,000. */
  requestsTimeout?: number;
  /** Encodes the messages between servers, for values that JSON would change. All servers need the same one. */
  parser?: Parser;
  /** The path of the sidecar's socket. The default is STARLING_SOCKET, and then the usual places. */
  socket?: string;
  /** Receives warnings and errors. The default is the console. */
  logger?: Logger;
}

export interface Settings {
  /** Of the common topic and the bucket. */
  name: string;
  socket: string;
  timeout: number;
  parser: Parser | undefined;
  logger: Logger;
}

/** Checks the options of the function `taker`, which also has the options in `more`. */
export function toSettings(taker: string, options: CommonOptions, more: string[] = []): Settings {
  const known = ['key', 'requestsTimeout', 'parser', 'socket', 'logger', ...more];
  const unknown = Object.keys(options).find(name => !known.includes(name));
  if (unknown) {
    throw new TypeError(`unknown option ${unknown}; ${taker} takes no Redis client, only ${known.join(', ')}`);
  }
  const { key = 'socket.io', requestsTimeout: timeout = 5000, socket = '', logger = console, parser } = options;
  if (typeof timeout !== 'number' || !(timeout > 0 && timeout < 2 ** 31)) {
    throw new TypeError(`requestsTimeout must be a positive number of milliseconds below 2^31; it is ${timeout}`);
  }
  if (typeof key !== 'string' || !key.isWellFormed() || encodeURIComponent(key).length > 200) {
    throw new TypeError('key must be text of at most 200 characters in URL encoding');
  }
  const name = key === 'socket.io' ? key : `socket.io.${encodeURIComponent(key)}`;
  return { name, socket, timeout, parser, logger };
}
