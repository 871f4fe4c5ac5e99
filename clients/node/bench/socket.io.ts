/**
 * Compares the Socket.IO adapter with the Redis adapter: make bench-socketio.
 *
 * Each system has three server processes on loopback, and Starling a sidecar for each. The first server sends 100 bytes to a
 * room, which has a client on each of the other two. The systems alternate, and each figure is the median of the rounds.
 */

import { availableParallelism, cpus, loadavg } from 'node:os';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Sidecars } from '../src/testing/index.js';
import { Child, dial, Instance, startRedis } from '../test/socket.io/helpers.js';

const ROUNDS = Number(process.env.ROUNDS || 9);
const [BURST, SINGLES, FETCHES, JOINS] = [20_000, 1000, 200, 20_000];
const TEXT = 'x'.repeat(100);

/** Microseconds of a clock that all processes share. */
const now = () => Number(process.hrtime.bigint()) / 1000;
const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;

async function serve(system: string, address: string): Promise<void> {
  const { io, url } = await (system === 'Redis' ? Instance.redis(address) : Instance.starling(address));
  io.on('connection', socket => socket.join(socket.handshake.auth.rooms));
  const commands: Record<string, (count: number) => Promise<number>> = {
    async emit(count) {
      const began = now();
      for (let i = 1; i <= count; i++) {
        io.to('room').emit('text', TEXT);
        if (i % 100 === 0) await nextTurn();
      }
      return began;
    },
    async fetch(count) {
      const times = [];
      while (times.length < count) {
        const began = now();
        await io.fetchSockets();
        times.push(now() - began);
      }
      return median(times);
    },
    async join(rooms) {
      const [socket] = io.of('/').sockets.values();
      if (!socket) throw new Error('the client has disconnected');
      const others = Array.from({ length: rooms }, (_, i) => `other ${i}`);
      await socket.join(others);
      const began = now();
      for (let i = 0; i < JOINS; i++) {
        await socket.join(`new ${i}`);
        await socket.leave(`new ${i}`);
      }
      const time = (now() - began) / JOINS;
      for (const room of others) await socket.leave(room);
      return time;
    },
  };
  process.on('message', async ({ command, count }: any) => process.send?.(await commands[command]?.(count)));
  process.on('disconnect', () => process.exit());
  process.send?.(url);
}

/** Starts the servers of a system, and returns a function for each workload. */
async function start(system: string, addresses: string[], stops: (() => unknown)[]) {
  const servers = await Promise.all(addresses.map(address => Child.start(new URL(import.meta.url), system, address)));
  stops.push(...servers.map(server => () => server[Symbol.asyncDispose]()));
  const ask = (command: string, count: number): Promise<number> => (servers[0] as Child).ask({ command, count });
  let missing = 0;
  let arrived = (_: number) => {};
  for (const [i, server] of servers.entries()) {
    const client = dial(server.greeting, { rooms: i ? ['room'] : [] });
    stops.push(() => client.close());
    client.on('text', () => --missing || arrived(now()));
    await new Promise<void>((resolve, reject) => client.on('connect', resolve).on('connect_error', reject));
  }
  /** Returns the time from the first emit until both clients have all messages. */
  const emit = async (count: number) => {
    missing = 2 * count;
    let timer: NodeJS.Timeout | undefined;
    const end = new Promise<number>((resolve, reject) => {
      arrived = resolve;
      timer = setTimeout(() => reject(new Error(`${system} has lost ${missing} messages`)), 60_000);
    });
    const [began, ended] = await Promise.all([ask('emit', count), end]).finally(() => clearTimeout(timer));
    return ended - began;
  };
  return {
    'broadcasts per second': async () => (BURST / (await emit(BURST))) * 1e6,
    'median latency of a broadcast, µs': async () => {
      const times = [];
      while (times.length < SINGLES) times.push(await emit(1));
      return median(times);
    },
    'median time of `fetchSockets`, µs': () => ask('fetch', FETCHES),
    'join and leave with 10 rooms, µs': () => ask('join', 10),
    'join and leave with 10,000 rooms, µs': () => ask('join', 10_000),
  };
}

async function compare(stops: (() => unknown)[]): Promise<void> {
  const load = loadavg()[0]?.toFixed(1);
  const cluster = await Sidecars.start({ nodes: 3 });
  stops.push(() => cluster.close());
  const redis = await startRedis({ tcp: true });
  stops.push(redis.close);
  const starling = await start('Starling', Object.values(cluster.sockets), stops);
  const systems = [starling, await start('Redis', Array(3).fill(redis.address), stops)] as const;
  const format = (n: number) => n.toLocaleString('en', { maximumSignificantDigits: 3 });

  console.log('| | Starling | Redis | ratio |\n|---|---|---|---|');
  for (const name of Object.keys(starling) as (keyof typeof starling)[]) {
    const results: [number[], number[]] = [[], []];
    // The first rounds do not count. V8 compiles a function only after some thousand calls.
    for (let round = name.includes('latency') ? -4 : -1; round < ROUNDS; round++) {
      for (const i of round % 2 ? ([0, 1] as const) : ([1, 0] as const)) {
        const result = await systems[i][name]();
        if (round >= 0) results[i].push(result);
      }
    }
    const ratio = median(results[0].map((result, i) => result / (results[1][i] as number)));
    console.log(`| ${name} | ${results.map(median).map(format).join(' | ')} | ${ratio.toFixed(2)} |`);
  }
  console.log(
    `\n${availableParallelism()} cores of ${cpus()[0]?.model}, Node ${process.version}, load average ${load}.`,
  );
}

const [system, address] = process.argv.slice(2);
if (system && address) {
  await serve(system, address);
} else {
  const stops: (() => unknown)[] = [];
  try {
    await compare(stops);
  } finally {
    for (const stop of stops.reverse()) await stop();
  }
}
