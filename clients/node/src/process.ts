/** How a process that only serves learns that it must stop, and how it exits. */

import cluster from 'node:cluster';
import type { Logger } from './types.js';
import type { Stop } from './waiting.js';

/** How many milliseconds a handler has to react to its signal after the app was closed. */
const EXIT_AFTER = 1000;

/** Calls a function on SIGTERM and SIGINT, and when the primary process of the module cluster disconnects this worker. */
export function onStop(then: () => void): Stop {
  const events = ['SIGTERM', 'SIGINT', ...(cluster.isWorker ? ['disconnect'] : [])];
  const stop = () => {
    // Without a listener, the signal would have ended the worker. Its channel to the primary must not keep it alive.
    if (cluster.isWorker) process.channel?.unref();
    then();
  };
  for (const event of events) process.on(event, stop);
  return () => {
    for (const event of events) process.off(event, stop);
  };
}

/** Keeps SIGTERM from ending a process that already stops. systemd and `starling run` can each send one. */
export function ignoreSigterm(): Stop {
  const ignore = () => {};
  process.on('SIGTERM', ignore);
  return () => process.off('SIGTERM', ignore);
}

const exiting = new Set<() => void>();
let listening = false;

/** Calls a function when the process exits. All functions share one listener, because Node warns about more than ten. */
export function onExit(then: () => void): Stop {
  if (!listening) {
    process.on('exit', () => {
      for (const then of exiting) then();
    });
  }
  listening = true;
  exiting.add(then);
  return () => exiting.delete(then);
}

/** Exits if a function of the application ignores its signal and keeps the process alive. */
export function exitIfStuck(stuck: () => boolean, log: Logger): void {
  const check = () => {
    if (!stuck()) return;
    log.error('starling: exiting although a handler or a subscription has not returned');
    process.exit();
  };
  setTimeout(check, EXIT_AFTER).unref();
}
