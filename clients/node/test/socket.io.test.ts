/** What Socket.IO documents for several servers. The same tests run with the Redis adapter, which shows that they are fair. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { createRequire } from 'node:module';
import { after, before, describe, type TestContext, test } from 'node:test';
import type { Namespace, Server, Socket } from 'socket.io';
import type { AdapterOptions } from '../src/socket.io/index.js';
import { Sidecars } from '../src/testing/index.js';
import { PATIENCE, until } from './helpers.js';
import { type Client, Instance, meet, startRedis } from './socket.io/helpers.js';

type Three<T> = [T, T, T];
type Options = Pick<AdapterOptions, 'key' | 'parser'>;

const systems = {
  async Starling() {
    const cluster = await Sidecars.start({ nodes: 2 }); // the second node has two servers
    const start = (i: number, options: Options, server: object) =>
      Instance.starling(cluster.sockets[i ? 'node-2' : 'node-1'], options, server);
    return { start, close: () => cluster.close() };
  },
  async Redis() {
    const { address, close } = await startRedis();
    return { start: (_: number, options: Options, server: object) => Instance.redis(address, options, server), close };
  },
};

for (const [name, startSystem] of Object.entries(systems)) {
  describe(`Socket.IO with ${name}`, () => {
    let system: Awaited<ReturnType<typeof startSystem>>;
    before(async () => {
      system = await startSystem();
    });
    after(() => system.close());

    /** Starts three servers with one client each. */
    async function three(t: TestContext, options: Options = {}, server = {}) {
      const key = randomBytes(4).toString('hex');
      const instances = await Promise.all([0, 1, 2].map(i => system.start(i, { key, ...options }, server)));
      t.after(() => Promise.all(instances.map(instance => instance[Symbol.asyncDispose]())));
      const servers = instances.map(instance => instance.io) as Three<Server>;
      await meet(instances);
      const pairs = await Promise.all(instances.map(instance => instance.connect('/', { user: 'ann' })));
      const clients = pairs.map(pair => pair[0]) as Three<Client>;
      const sockets = pairs.map(pair => pair[1]) as Three<Socket>;
      /** Returns what each client has received of the messages that a server has sent until now. */
      const received = (from: Server | Namespace = servers[0], all: Client[] = clients) => {
        from.emit('end');
        return Promise.all(all.map(client => client.untilEnd()));
      };
      const names = async () => (await received()).map(events => events.map(event => event[0]).join(' '));
      return { instances: instances as Three<Instance>, servers, io: servers[0], clients, sockets, received, names };
    }

    test('a broadcast reaches each client with its values unchanged', async t => {
      const { io, received } = await three(t);
      const bytes = Buffer.from([0, 255, 10]);
      const values = [1.5, 'ä\n😀', null, [[], {}], { deep: [{ bytes }], empty: Buffer.alloc(0) }, bytes];
      io.emit('values', ...values);
      io.emit('converted', new Date(0), Uint8Array.of(9, 8, 7).subarray(1), Uint8Array.of(1).buffer);
      const converted = ['converted', '1970-01-01T00:00:00.000Z', Buffer.from([8, 7]), Buffer.from([1])];
      assert.deepEqual(await received(), Array(3).fill([['values', ...values], converted]));
    });

    test('with the msgpack parser, broadcasts and acknowledgments keep dates and all numbers', async t => {
      const parser = createRequire(import.meta.url)('socket.io-msgpack-parser');
      const { io, clients, sockets, received } = await three(t, {}, { parser });
      const values = [new Date(1500), { deep: [new Date(0), Number.NaN, Buffer.from([1])] }, -Infinity, 'NaN'];
      io.emit('values', ...values);
      assert.deepEqual(await received(), Array(3).fill([['values', ...values]]));
      for (const { socket } of clients) socket.on('echo', (value, ack) => ack(value));
      assert.deepEqual(await io.timeout(PATIENCE).emitWithAck('echo', values), Array(3).fill(values));
      sockets[1].data = new Date(0);
      assert.equal((await io.in(sockets[1].id).fetchSockets())[0]?.data, '1970-01-01T00:00:00.000Z');
    });

    test('a change of the data after emit is not sent', async t => {
      const { io, received } = await three(t);
      const data = { number: 1, bytes: Buffer.from([1]) };
      io.emit('data', data);
      data.number = data.bytes[0] = 2;
      assert.deepEqual((await received())[1], [['data', { number: 1, bytes: Buffer.from([1]) }]]);
    });

    test('rooms, exceptions and flags select the clients, and a client gets no duplicate', async t => {
      const { io, sockets, names } = await three(t);
      void sockets[1].join(['a', 'b']);
      void sockets[2].join(['b', 'c']);
      io.to('a').emit('a');
      io.to(['a', 'b']).emit('a+b');
      io.to('b').except('c').emit('b-c');
      io.except(sockets[1].id).emit('not1');
      io.to(sockets[2].id).emit('id2');
      sockets[0].broadcast.emit('others');
      io.local.emit('local');
      io.to('empty').emit('empty');
      assert.deepEqual(await names(), ['not1 local', 'a a+b b-c others', 'a+b not1 id2 others']);
      void sockets[1].leave('a');
      io.to('a').emit('a');
      assert.deepEqual(await names(), ['', '', '']);
    });

    test('a room can have any name', async t => {
      const { io, sockets, received } = await three(t);
      const rooms = ['', '/', 'a\nb', '*', '__proto__', 'ü😀', 'x'.repeat(5000), 7 as unknown as string];
      void sockets[1].join(rooms);
      void sockets[2].join('7');
      for (const [i, room] of rooms.entries()) io.to(room).emit('room', i);
      assert.deepEqual(await received(), [[], rooms.map((_, i) => ['room', i]), []]);
    });

    test('the messages of a server keep their order across rooms, joins and leaves', async t => {
      const { io, sockets, received } = await three(t);
      void sockets[1].join('a');
      const expected = [];
      for (let i = 0; i < 200; i++) {
        io.to('a').emit('a', i);
        io.in(sockets[1].id).socketsJoin('b');
        io.to('b').emit('b', i);
        io.emit('all', i);
        io.socketsLeave('b');
        io.to('b').emit('left', i);
        io.to(sockets[1].id).emit('id', i);
        expected.push(['a', i], ['b', i], ['all', i], ['id', i]);
        if (i % 10 === 0) await io.fetchSockets();
      }
      assert.deepEqual((await received())[1], expected);
    });

    test('a broadcast collects the acknowledgments of all clients', async t => {
      const { io, instances, servers, clients, sockets, received } = await three(t);
      const [fourth] = await instances[2].connect();
      for (const [i, { socket }] of [...clients, fourth].entries()) socket.on('ask', ack => ack(Buffer.from([i])));
      const responses: Buffer[] = await io.timeout(PATIENCE).emitWithAck('ask');
      assert.deepEqual(Buffer.concat(responses).sort(), Buffer.from([0, 1, 2, 3]));
      assert.deepEqual(await io.to(sockets[1].id).timeout(PATIENCE).emitWithAck('ask'), [Buffer.from([1])]);
      assert.deepEqual(await io.to('empty').timeout(PATIENCE).emitWithAck('ask'), []);
      await assert.rejects(io.timeout(20).emitWithAck('ignored'), { message: 'operation has timed out' });
      for (const server of servers) await received(server); // no server is closed while it replies
    });

    test('fetchSockets returns the sockets of all servers, which can be used', async t => {
      const { io, clients, sockets, names } = await three(t);
      sockets[1].data = { name: 'ann' };
      Object.assign(sockets[2].handshake, { sessionStore: sockets[2] });
      void sockets[1].join('a');
      const ids = (all: { id: string }[]) => all.map(socket => socket.id).sort();
      assert.deepEqual(ids(await io.fetchSockets()), ids(sockets));
      assert.deepEqual(ids(await io.except('a').fetchSockets()), ids([sockets[0], sockets[2]]));
      assert.deepEqual(ids(await io.local.fetchSockets()), [sockets[0].id]);
      assert.deepEqual(await (io.of('/').adapter as any).allRooms(), new Set([...ids(sockets), 'a']));

      const [remote, ...more] = await io.in('a').fetchSockets();
      assert.ok(remote && !more.length);
      const details = [remote.data, remote.handshake.auth, remote.rooms];
      assert.deepEqual(details, [{ name: 'ann' }, { user: 'ann' }, new Set([sockets[1].id, 'a'])]);
      clients[1].socket.on('ask', ack => ack('yes'));
      assert.equal(
        await new Promise(done => remote.timeout(PATIENCE).emit('ask', (_: unknown, v: any) => done(v))),
        'yes',
      );
      remote.join('b');
      remote.leave('a');
      remote.emit('hello');
      assert.deepEqual(await names(), ['', 'ask hello', '']);
      assert.deepEqual(sockets[1].rooms, new Set([sockets[1].id, 'b']));
    });

    test('disconnectSockets disconnects the selected clients after the earlier messages', async t => {
      const { io, clients, sockets, received } = await three(t);
      void sockets[1].join('a');
      const reason = new Promise(resolve => clients[1].socket.on('disconnect', resolve));
      io.to('a').emit('bye');
      io.in('a').disconnectSockets();
      assert.deepEqual([await reason, clients[1].events], ['io server disconnect', [['bye']]]);
      assert.deepEqual(await received(io, [clients[0], clients[2]]), [[], []]);
      io.disconnectSockets(true);
      await until(() => sockets.every(socket => socket.disconnected));
    });

    test('serverSideEmit reaches the other servers and collects their responses', async t => {
      const { io, servers, received } = await three(t);
      const seen: unknown[][] = [[], [], []];
      for (const [i, server] of servers.entries()) {
        server.on('tell', (...args: unknown[]) => seen[i]?.push(args));
        server.on('ask', (factor: number, ack: (value: number) => void) => setImmediate(ack, i * factor));
      }
      io.serverSideEmit('tell', 'a', { b: 1 });
      await received();
      assert.deepEqual(seen, [[], [['a', { b: 1 }]], [['a', { b: 1 }]]]);
      assert.deepEqual((await io.serverSideEmitWithAck('ask', 2)).sort(), [2, 4]);
      Object.assign(io.of('/').adapter, { requestsTimeout: 20 });
      const message = 'timeout reached: only 0 responses received out of 2';
      await assert.rejects(io.serverSideEmitWithAck('ignored'), { message, responses: [] });
    });

    test('a dynamic namespace works while only some servers have it, and after it was removed', async t => {
      const { instances, servers, received } = await three(t);
      for (const io of servers) {
        Object.assign(io._opts, { cleanupEmptyChildNamespaces: true });
        io.of(/^\/team-/);
      }
      await instances[0].connect('/team-1');
      const team = servers[0].of('/team-1');
      const [other] = await instances[2].connect('/team-2');
      servers[1].of('/team-1').on('ask', (ack: (value: string) => void) => ack('server'));
      await instances[1].ready();
      assert.deepEqual(await team.serverSideEmitWithAck('ask'), ['server']);
      for (const round of [1, 2]) {
        const [client] = await instances[1].connect('/team-1');
        assert.equal((await team.fetchSockets()).length, 2);
        client.socket.on('ask', ack => ack(round));
        assert.deepEqual(
          await team
            .to(client.socket.id as string)
            .timeout(PATIENCE)
            .emitWithAck('ask'),
          [round],
        );
        team.emit('news');
        assert.deepEqual((await received(team, [client]))[0]?.[1], ['news']);
        client.socket.close();
        await until(() => !servers[1]._nsps.has('/team-1'));
      }
      assert.deepEqual([await received(), other.events], [[[], [], []], []]);
    });

    test('servers with another key are separate', async t => {
      const { io, received } = await three(t);
      await using other = await system.start(0, { key: 'another app@shop' }, {});
      const [client] = await other.connect();
      io.emit('news');
      await received();
      assert.deepEqual(await received(other.io, [client]), [[]]);
      assert.equal((await io.fetchSockets()).length, 3);
    });

    test('a parser encodes the messages', async t => {
      const encode = (message: unknown) => JSON.stringify(message).replace('plain', 'parsed');
      const { io, names } = await three(t, { parser: { encode, decode: data => JSON.parse(data.toString()) } });
      io.emit('plain');
      assert.deepEqual(await names(), ['plain', 'parsed', 'parsed']);
    });

    test('messages and replies can be larger than a message of a sidecar', async t => {
      const { io, sockets, received } = await three(t);
      const large = randomBytes(4.5 * 2 ** 20);
      io.to(sockets[1].id).emit('large', large);
      assert.ok((await received())[1]?.[0]?.[1].equals(large));
      sockets[2].data = 'x'.repeat(large.length);
      assert.ok((await io.in(sockets[2].id).fetchSockets())[0]?.data === sockets[2].data);
    });
  });
}
