/** An adapter that connects Socket.IO servers through their Starling sidecars. It uses only the public API of the library. */

import { types } from 'node:util';
import { Hub, StarlingAdapter } from './adapter.js';
import { type CommonOptions, toSettings } from './options.js';

export { NoReplyError, type StarlingAdapter } from './adapter.js';
export { type BroadcastOperator, Emitter, type EmitterOptions } from './emitter.js';
export type { Parser } from './encoding.js';

export interface AdapterOptions extends CommonOptions {
  /**
   * Called for each namespace whose sockets on this server may have missed messages, with the Namespace of Socket.IO. By
   * default, the adapter logs a warning.
   */
  onGap?: (namespace: any) => unknown;
  /**
   * The milliseconds for which fetchSockets() waits for a server whose sidecar has stopped, before it leaves out the
   * sockets of that server. The default is 5,000, or requestsTimeout if that is less.
   */
  restartTimeout?: number;
  /** An option of the Redis adapter. It has no effect, because only the requesting server receives a reply. */
  publishOnSpecificResponseChannel?: boolean;
}

const OWN_OPTIONS = ['onGap', 'restartTimeout', 'publishOnSpecificResponseChannel'];

/**
 * Returns the adapter for a Socket.IO server: `io.adapter(createAdapter())`.
 *
 * The server connects to its sidecar in the background, and reconnects until `io.close()`. Messages wait meanwhile.
 */
export function createAdapter(options: AdapterOptions = {}): (namespace: any) => StarlingAdapter {
  const settings = toSettings('createAdapter', options, OWN_OPTIONS);
  const { logger } = settings;
  const { onGap = ({ name }) => logger.warn(`starling: the sockets of ${name} may have missed messages`) } = options;
  if (typeof onGap !== 'function') throw new TypeError('onGap must be a function');
  const { restartTimeout = Math.min(settings.timeout, 5000) } = options;
  if (typeof restartTimeout !== 'number' || !(restartTimeout >= 0 && restartTimeout < 2 ** 31)) {
    throw new TypeError(`restartTimeout must be a number of milliseconds from 0 to 2^31; it is ${restartTimeout}`);
  }
  if (options.publishOnSpecificResponseChannel !== undefined) {
    logger.warn('starling: publishOnSpecificResponseChannel has no effect, because a reply always goes to one server');
  }
  const hubs = new WeakMap<object, Hub>();
  // Socket.IO calls it with new, which an arrow function does not allow.
  return function adapterOf(namespace) {
    const { server } = namespace;
    let hub = hubs.get(server);
    if (!hub?.adapters.size) {
      hub = new Hub(settings, restartTimeout, onGap);
      hubs.set(server, hub);
      closeWithServer(server, hub);
      if (server.opts?.connectionStateRecovery) {
        logger.warn('starling: connectionStateRecovery has no effect with this adapter; clients get a new session');
      }
    }
    return new StarlingAdapter(namespace, hub);
  };
}

/** Before Socket.IO 4.8, close() is not async. It does not close the adapters, or does not wait for them. */
function closeWithServer(server: any, hub: Hub): void {
  if (typeof server.close !== 'function' || types.isAsyncFunction(server.close)) return;
  const close = server.close.bind(server);
  server.close = (done?: (error?: Error) => void): Promise<unknown> => {
    // The server is first, because its handlers of "disconnect" can send messages.
    const result = close((error?: Error) => void hub.close().then(() => done?.(error)));
    return Promise.all([result, hub.close()]);
  };
}
