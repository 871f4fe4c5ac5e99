/** A Socket.IO server for tests that kill or restart it. Its arguments are the socket of the sidecar and the key. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Server } from 'socket.io';
import { createAdapter } from '../../src/socket.io/index.js';
import { Log, PATIENCE } from '../helpers.js';

const [socket, key] = process.argv.slice(2);
const http = createServer();
const io = new Server(http, { pingTimeout: 2 * PATIENCE });
const options = { socket, key, logger: new Log(), requestsTimeout: PATIENCE };
io.adapter(createAdapter({ ...options, onGap: namespace => namespace.local.emit('gap') }));
// Joining a busy room takes a round trip. A client that is connected must already get the messages of its rooms.
io.use(async (socket, next) => {
  await socket.join(socket.handshake.auth.rooms ?? []);
  next();
});
io.on('crash', () => process.kill(process.pid, 'SIGKILL'));

// Each target gets the next number of its own sequence.
let count = 0;
let timer: NodeJS.Timeout | undefined;
function emitNumbers(): void {
  count++;
  io.emit('number', `${process.pid} all`, count);
  io.to('room').emit('number', `${process.pid} room`, count);
}

process.on('message', async ({ command }: { command: 'emit' | 'pause' | 'close' }) => {
  clearInterval(timer);
  if (command === 'emit') timer = setInterval(emitNumbers, 12);
  else emitNumbers();
  if (command === 'close') await io.close();
  process.send?.({ count });
});
process.on('disconnect', () => process.exit());
await Promise.all([once(http.listen(0, '127.0.0.1'), 'listening'), io.of('/').adapter.init()]);
process.send?.({ url: `http://127.0.0.1:${(http.address() as AddressInfo).port}` });
