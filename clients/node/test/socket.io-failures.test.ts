/** What the Socket.IO adapter does better than the Redis adapter: crashes, gaps, busy rooms and restarts. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, type TestContext, test } from 'node:test';
import { type AdapterOptions, createAdapter, Emitter, NoReplyError } from '../src/socket.io/index.js';
import { Sidecars } from '../src/testing/index.js';
import { Agent, Log, PATIENCE, Program, until } from './helpers.js';
import { Child, Instance, meet } from './socket.io/helpers.js';

const SERVER = new URL('socket.io/server.js', import.meta.url);
const NEVER = 2 ** 30; // a request that waits for this timeout fails the test

let cluster: Sidecars;
before(async () => {
  cluster = await Sidecars.start({ nodes: 3 });
});
after(() => cluster.close());

const socket = (node: number) => cluster.sockets[`node-${node}`] as string;
const newKey = () => randomBytes(4).toString('hex');

test('a request does not wait for a server that has crashed, and the application is told', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key, requestsTimeout: NEVER, restartTimeout: NEVER });
  await using second = await Instance.starling(socket(2), { key });
  await using crashing = await Child.start(SERVER, socket(3), key);
  await meet([first], 3);
  const [client] = await second.connect();
  client.socket.on('ask', ack => ack('client'));
  second.io.on('crash', (ack: (value: string) => void) => ack('server'));
  first.gaps.length = 0;

  const [error, sockets, acks] = await Promise.all([
    first.io.serverSideEmitWithAck('crash').catch(error => error),
    first.io.fetchSockets(),
    first.io.timeout(NEVER).emitWithAck('ask'),
  ]);
  const name = `node-3 (pid ${crashing.process.pid})`;
  assert.equal(error.message, `only 1 responses received out of 2: ${name} has crashed or is unreachable`);
  assert.deepEqual([error.servers, error.responses, sockets.length, acks], [[name], ['server'], 1, ['client']]);
  await until(() => first.gaps.includes('/'));
  assert.equal(await first.io.of('/').adapter.serverCount(), 2);
});

test('an error names the server that did not reply', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  await using hanging = await Child.start(SERVER, socket(2), key);
  await meet([first], 2);
  hanging.process.kill('SIGSTOP');
  const name = `node-2 (pid ${hanging.process.pid})`;
  Object.assign(first.io.of('/').adapter, { requestsTimeout: 20 });
  const message = `timeout reached while waiting for fetchSockets response: ${name} did not reply in time`;
  await assert.rejects(first.io.fetchSockets(), new NoReplyError(message, [name]));
  await assert.rejects(first.io.serverSideEmitWithAck('ask'), { servers: [name] });
  await assert.rejects(first.io.timeout(20).emitWithAck('ask'));
  await until(() => first.log.text.includes(`acknowledgments are missing: ${name} did not reply in time`));
});

test('data that cannot be encoded and a listener that throws cause an error, and later messages arrive', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  await using second = await Instance.starling(socket(2), { key });
  await meet([first, second]);
  const [client, remote] = await second.connect();
  remote.data = { id: 1n };
  second.io.on('ask', () => assert.fail('a bug'));
  await assert.rejects(first.io.fetchSockets(), /node-2 \(pid \d+\) has failed: TypeError.*BigInt/);
  await assert.rejects(first.io.serverSideEmitWithAck('ask'), /node-2 \(pid \d+\) has failed: .*a bug/);
  assert.throws(() => first.io.emit('number', 1n), TypeError);
  first.io.emit('end');
  assert.deepEqual(await client.untilEnd(), []);
});

test('a busy room reaches only the servers with members, in order, and a join is in effect when it resolves', async () => {
  const key = newKey();
  const start = (node: number, seen = (_: string) => {}) => {
    const decode = (data: Buffer) => {
      seen(data.toString());
      return JSON.parse(data.toString());
    };
    return Instance.starling(socket(node), { key, parser: { encode: JSON.stringify, decode } });
  };
  let seen = 0;
  await using first = await start(1);
  await using second = await start(2);
  await using third = await start(3, text => {
    seen += Number(text.includes('busy'));
  });
  await meet([first, second, third]);
  const [member, memberSocket] = await second.connect();
  const [late, lateSocket] = await third.connect();
  await memberSocket.join('room');
  const expected: unknown[] = [];
  const emit = (name: string) => {
    expected.push([name, expected.length]);
    (name === 'busy' ? first.io.to('room') : first.io).emit(name, expected.length - 1);
  };
  const lateGets = async () => {
    first.io.to(lateSocket.id).emit('end');
    return (await late.untilEnd()).filter(([name]) => name === 'busy');
  };
  const untilThirdIsLeftOut = () =>
    until(async () => {
      seen = 0;
      for (let i = 0; i < 100; i++) emit(i % 10 ? 'busy' : 'all');
      await lateGets();
      return seen === 0;
    });

  await untilThirdIsLeftOut();
  void lateSocket.join('room');
  await lateSocket.join('room'); // the room exists now, but the first server does not know that yet
  emit('busy');
  assert.deepEqual(await lateGets(), expected.slice(-1));

  await lateSocket.leave('room');
  await untilThirdIsLeftOut();
  first.io.in(lateSocket.id).socketsJoin('room');
  emit('busy');
  assert.deepEqual(await lateGets(), expected.slice(-1));

  await lateSocket.leave('room');
  await untilThirdIsLeftOut();
  member.socket.on('ask', ack => ack('yes'));
  assert.deepEqual(await first.io.to('room').timeout(PATIENCE).emitWithAck('ask'), ['yes']);
  await using fourth = await start(3);
  const [newcomer, newSocket] = await fourth.connect();
  await newSocket.join('room');
  emit('busy');
  first.io.emit('end');
  assert.deepEqual(await newcomer.untilEnd(), expected.slice(-1));
  assert.deepEqual(
    (await member.untilEnd()).filter(([name]) => name !== 'ask'),
    expected,
  );
});

test('a server that closes causes no gap', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  await using second = await Instance.starling(socket(2), { key });
  await meet([first, second]);
  await second.io.close();
  await using third = await Instance.starling(socket(2), { key });
  await meet([first, third]);
  assert.deepEqual([await first.io.fetchSockets(), first.gaps, first.log.text, second.log.text], [[], [], '', '']);
  second.io.emit('late');
  assert.match(second.log.text, /emit reaches no other Socket.IO server after io.close/);
});

test('a program in CommonJS that closes at once delivers its messages first', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  const [client] = await first.connect();
  const path = JSON.stringify(new URL('../cjs/socket.io/index.js', import.meta.url).pathname);
  const text = `
    const io = new (require('socket.io').Server)(require('node:http').createServer());
    io.adapter(require(${path}).createAdapter({ key: '${key}', requestsTimeout: ${PATIENCE} }));
    io.emit('end');
    io.close();`;
  using program = new Program(['-e', text], { STARLING_SOCKET: socket(2) }, new URL('.', import.meta.url).pathname);
  assert.deepEqual(await program.ended, [0, null], program.output);
  assert.deepEqual(await client.untilEnd(), []);
});

test('while the sidecar is away, local clients get messages, and afterwards the application is told', async () => {
  await using agent = await Agent.start({ message_max: '1KiB' });
  await using first = await Instance.starling(agent.socket);
  await using second = await Instance.starling(agent.socket);
  const [client] = await first.connect();
  await agent.kill();
  first.gaps.length = second.gaps.length = 0;
  first.io.emit('local', 'x'.repeat(5000));
  await until(() => client.events.length);
  await agent.start({ message_max: '1KiB' });
  await until(() => first.gaps.length && second.gaps.length);
  second.io.emit('end', 'x'.repeat(5000));
  assert.equal((await client.untilEnd()).length, 1);
});

test('with the oldest Socket.IO, close() delivers the messages, and the process exits', async () => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  const [client] = await first.connect();
  const path = JSON.stringify(new URL('../cjs/socket.io/index.js', import.meta.url).pathname);
  for (const close of ['io.close()', 'await io.close(); process.exit()', 'io.close(() => process.exit())']) {
    const text = `
      const io = new (require('socket.io-oldest').Server)(require('node:http').createServer());
      io.adapter(require(${path}).createAdapter({ key: '${key}', requestsTimeout: ${PATIENCE} }));
      io.emit('end');
      (async () => { ${close}; })();`;
    using program = new Program(['-e', text], { STARLING_SOCKET: socket(2) }, new URL('.', import.meta.url).pathname);
    assert.deepEqual(await program.ended, [0, null], program.output);
    assert.deepEqual(await client.untilEnd(), []);
  }
});

/** Starts two servers with their own sidecars. The second one has a client, and its sidecar has stopped. */
async function withStoppedSidecar(t: TestContext, signal: NodeJS.Signals, options: AdapterOptions) {
  const staying = await Agent.start();
  t.after(() => staying[Symbol.asyncDispose]());
  await using app = await staying.started();
  const sources = [{ kind: 'static', contacts: (await app.status()).node.addresses }];
  const stopping = await Agent.start({}, sources, 'node-2');
  t.after(() => stopping[Symbol.asyncDispose]());
  const first = await Instance.starling(staying.socket, options);
  const second = await Instance.starling(stopping.socket, { requestsTimeout: 100 });
  await meet([first, second]);
  const [, remote] = await second.connect();
  await stopping.kill(signal);
  await meet([first], 1);
  return { first, second, id: remote.id, restart: () => stopping.start({}, sources, 'node-2') };
}

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test(`a client does not count as offline while its sidecar restarts after ${signal}`, async t => {
    const world = await withStoppedSidecar(t, signal, { restartTimeout: NEVER });
    await using first = world.first;
    await using _ = world.second;
    await assert.rejects(first.io.timeout(20).fetchSockets(), { servers: [`node-2 (pid ${process.pid})`] });
    const [sockets] = await Promise.all([first.io.fetchSockets(), world.restart()]);
    assert.deepEqual(
      sockets.map(({ id }) => id),
      [world.id],
    );
  });
}

test('a server whose sidecar does not return is left out after restartTimeout', async t => {
  const world = await withStoppedSidecar(t, 'SIGTERM', { restartTimeout: 200 });
  await using first = world.first;
  await using _ = world.second;
  assert.deepEqual(await first.io.fetchSockets(), []);
});

test('an emitter reaches the selected clients in order, and is no server', async t => {
  const key = newKey();
  await using first = await Instance.starling(socket(1), { key });
  await using second = await Instance.starling(socket(2), { key }); // its node then knows the topic of the first one
  await meet([first, second]);
  first.io.of('/admin');
  const [ann, annSocket] = await first.connect();
  const [bob, bobSocket] = await first.connect();
  const [admin] = await first.connect('/admin');
  const heard: unknown[] = [];
  first.io.on('job', value => heard.push(value));
  const emitter = new Emitter({ key, socket: socket(2), requestsTimeout: PATIENCE });
  t.after(() => emitter.close());
  await emitter.init();
  emitter.serverSideEmit('job', 7);
  emitter.in(annSocket.id).socketsJoin('room');
  emitter
    .to(['room'])
    .compress(true)
    .emit('room', Buffer.from([1]));
  emitter.except('room').emit('rest');
  emitter.socketsLeave(['room']);
  emitter.to('room').emit('nobody');
  emitter.of('admin').emit('end');
  emitter.emit('end');
  const received = await Promise.all([ann, bob, admin].map(client => client.untilEnd()));
  assert.deepEqual([received, heard], [[[['room', Buffer.from([1])]], [['rest']], []], [7]]);
  assert.equal(await first.io.of('/').adapter.serverCount(), 2);

  assert.throws(() => emitter.emit('ask', () => {}), /cannot receive acknowledgments/);
  assert.throws(() => emitter.emit('disconnect'), /reserves the event name/);
  emitter.in(bobSocket.id).disconnectSockets();
  await emitter.close();
  await until(() => bob.socket.disconnected);
  assert.throws(() => emitter.emit('late'), /the emitter is closed/);
});

test('an emitter that starts before its sidecar keeps its messages, and reports those that it cannot send', async () => {
  await using agent = await Agent.start();
  await agent.kill();
  const [lost, log] = [new Log(), new Log()];
  const impatient = new Emitter({ socket: agent.socket, logger: lost, requestsTimeout: 10 });
  impatient.emit('lost');
  await impatient.close();
  await until(() => lost.text.includes('were not sent to other servers'));
  const emitter = new Emitter({ socket: agent.socket, logger: log, requestsTimeout: PATIENCE });
  emitter.emit('kept');
  await until(() => log.text.includes('no connection to the sidecar'));
  await agent.start();
  await emitter.close();
  assert.doesNotMatch(log.text, /not sent/);
});

test('an option that has no effect causes a warning', async () => {
  const options = { key: newKey(), publishOnSpecificResponseChannel: true };
  await using first = await Instance.starling(socket(1), options, { connectionStateRecovery: {} });
  assert.match(first.log.text, /publishOnSpecificResponseChannel has no effect.*\n.*connectionStateRecovery has no/);
});

test('wrong options are refused', () => {
  assert.throws(() => createAdapter({ host: 'redis' } as object), /unknown option host; .* no Redis client/);
  assert.throws(() => createAdapter({ requestsTimeout: Infinity }), /requestsTimeout must be/);
  assert.throws(() => createAdapter({ restartTimeout: -1 }), /restartTimeout must be/);
  assert.throws(() => new Emitter({ host: 'redis' } as object), /Emitter takes no Redis client/);
  assert.throws(() => createAdapter({ key: 'x'.repeat(201) }), /key must be/);
  assert.throws(() => createAdapter({ onGap: 'log' as never }), /onGap must be/);
});
