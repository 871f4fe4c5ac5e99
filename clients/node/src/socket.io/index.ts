/** An adapter that connects Socket.IO servers through their Starling sidecars. It uses only the public API of the library. */

import { Hub, StarlingAdapter } from './adapter.js';
import type { Parser } from './encoding.js';
import type { Logger } from './streams.js';

export { NoReplyError, type StarlingAdapter } from './adapter.js';
export type { Parser } from './encoding.js';

export interface AdapterOptions {
  /**
   * Called for each namespace whose sockets on this server may have missed messages, with the Namespace of Socket.IO. By
   * default, the adapter logs a warning.
   */
  onGap?: (namespace: any) => unknown;
  /** Servers with the same key reach each other. Give each application in a cluster its own. The default is "socket.io". */
  key?: string;
  /** The milliseconds that fetchSockets(), serverSideEmit() and close() wait for other servers. The default is 5,000. */
  requestsTimeout?: number;
  /** Encodes the messages between servers, for values that JSON would change. All servers need the same one. */
  parser?: Parser;
  /** The path of the sidecar's socket. The default is STARLING_SOCKET, and then the usual places. */
  socket?: string;
  /** Receives warnings and errors. The default is the console. */
  logger?: Logger;
  /** An option of the Redis adapter. It has no effect, because only the requesting server receives a reply. */
  publishOnSpecificResponseChannel?: boolean;
}

const OPTIONS = ['onGap', 'key', 'requestsTimeout', 'parser', 'socket', 'logger', 'publishOnSpecificResponseChannel'];

/**
 * Returns the adapter for a Socket.IO server: `io.adapter(createAdapter())`.
 *
 * The server connects to its sidecar in the background, and reconnects until `io.close()`. Messages wait meanwhile.
 */
export function createAdapter(options: AdapterOptions = {}): (namespace: any) => StarlingAdapter {
  const unknown = Object.keys(options).find(name => !OPTIONS.includes(name));
  if (unknown) {
    throw new TypeError(`unknown option ${unknown}; createAdapter takes no Redis client, only ${OPTIONS.join(', ')}`);
  }
  const { key = 'socket.io', requestsTimeout: timeout = 5000, socket = '', logger = console, parser } = options;
  const { onGap = ({ name }) => logger.warn(`starling: the sockets of ${name} may have missed messages`) } = options;
  if (typeof onGap !== 'function') throw new TypeError('onGap must be a function');
  if (typeof timeout !== 'number' || !(timeout > 0 && timeout < 2 ** 31)) {
    throw new TypeError(`requestsTimeout must be a positive number of milliseconds below 2^31; it is ${timeout}`);
  }
  if (typeof key !== 'string' || !key.isWellFormed() || encodeURIComponent(key).length > 200) {
    throw new TypeError('key must be text of at most 200 characters in URL encoding');
  }
  const name = key === 'socket.io' ? key : `socket.io.${encodeURIComponent(key)}`;
  const hubs = new WeakMap<object, Hub>();
  // Socket.IO calls it with new, which an arrow function does not allow.
  return function adapterOf(namespace) {
    let hub = hubs.get(namespace.server);
    if (!hub?.adapters.size) hub = new Hub({ name, socket, timeout, parser, logger }, onGap);
    hubs.set(namespace.server, hub);
    return new StarlingAdapter(namespace, hub);
  };
}
