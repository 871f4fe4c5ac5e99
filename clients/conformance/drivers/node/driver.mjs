// The driver for @starlingmesh/client.

import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { App, AppError, StarlingError } from '../../../node/dist/src/index.js';

const served = []; // what start registers
const open = new Map(); // the AbortController of each open command
const database = new Map();
let app;
let cache;
let release;
const released = new Promise(resolve => (release = resolve));

/** The commands. Those with a value receive it as their second argument. */
const commands = {
  handle({ method, group, ordered, applications, recover, ...behavior }) {
    const handler = request => (behavior.reuse ? reuse(request.value) : handle(request, behavior));
    return serve(() => app.handle(method, handler, { group, ordered, applications, recover }));
  },
  subscribe({ topic, gate, error }) {
    const received = async event => {
      show({ saw: 'event', topic, value: encode(event.value), origin: event.origin });
      if (gate) await released;
      fail(error);
    };
    const onGap = () => {
      show({ saw: 'gap', topic });
      fail(error);
    };
    return serve(() => app.subscribe(topic, received, { onGap }));
  },
  unsubscribe: ({ topic }) => app.unsubscribe(topic),
  async start({ handlers, tags, required }) {
    const log = text => show({ saw: 'log', text });
    app = new App('conformance', { handlers, tags, logger: { warn: log, error: log } });
    for (const key in tags) delete tags[key]; // the library must have taken them
    for (const register of served) register();
    await app.start({ required });
    return { node: app.node.name };
  },
  close: ({ timeout, abrupt }) => app?.close({ timeout: abrupt ? 0 : timeout }),
  release,
  sync() {},
  call: async ({ method, ...options }, value) => result(await app.call(method, value, options)),
  multicall: async ({ method, ...options }, value) => results(await app.multicall(method, value, options)),
  async total({ method, ...options }) {
    const { replies } = await app.multicall(method, undefined, options);
    return { sum: replies.reduce((sum, reply) => sum + reply, 0) };
  },
  async multicall_stream({ method, ...options }, value) {
    const found = [];
    for await (const r of app.multicallStream(method, value, options)) {
      show({ saw: 'result', ...result(r) });
      found.push(result(r));
    }
    return { results: found.sort((a, b) => a.node.localeCompare(b.node)) };
  },
  cast: ({ method, ...options }, value) => app.cast(method, value, options),
  abcast: async ({ method, ...options }, value) => results(await app.abcast(method, value, options)),
  publish: async ({ topic, ...options }, value) => results(await app.publish(topic, value, options)),
  flush: options => app.flush(options),
  members: async options => ({ members: await app.members(options) }),
  watch() {
    void (async () => {
      for await (const { change, member } of app.watch()) show({ saw: 'member', change, name: member.name });
    })();
  },
  owner: async ({ key, ...options }) => ({ node: (await app.owner(key, options)).name }),
  wait_for_peers: async ({ count, ...options }) => ({ satisfied: await app.waitForPeers(count, options) }),
  async status() {
    const { node, alive, majority } = await app.status();
    return { node: node.name, alive, majority };
  },
  hold: ({ bucket, key, required }, value) => app.bucket(bucket).hold(key, reuse(value), { required }),
  async put({ bucket, key, policy, merge, keep }, value) {
    const [replaces] = merge ? await app.bucket(bucket).entries() : [];
    await app.bucket(bucket).put(key, value, { policy, replaces, keep });
  },
  add: async ({ bucket, key, number, keep }) => ({ sum: await app.bucket(bucket).add(key, number, { keep }) }),
  delete: ({ bucket, key }) => app.bucket(bucket).delete(key),
  entries: async ({ bucket, prefix }) => ({ entries: (await app.bucket(bucket).entries({ prefix })).map(entry) }),
  async conflicts({ bucket }) {
    const found = await app.conflicts(bucket);
    return { conflicts: found.map(c => ({ key: c.key, both_sides: c.bothSides, entries: c.entries.map(entry) })) };
  },
  async mirror({ bucket, required }) {
    const copy = await app.bucket(bucket).mirror({ required });
    void (async () => {
      for await (const key of copy.changes()) {
        show({ saw: 'entries', bucket, key, entries: (copy.get(key) ?? []).map(entry), lost: (copy.lost.get(key) ?? []).map(entry) });
      }
    })();
    return { incomplete: Boolean(copy.incomplete) };
  },
  async lead({ role, gate, error, signal }) {
    const work = async lost => {
      show({ saw: 'leading', role });
      await once(lost, 'abort');
      show({ saw: 'role lost', role });
      if (gate) await released;
      fail(error);
      lost.throwIfAborted();
    };
    await app.lead(role, work, { signal });
  },
  async cache({ name, gate }) {
    cache = app.cache(name, async key => {
      const text = database.get(key);
      show({ saw: 'load', key });
      if (gate) await released;
      if (text === undefined) throw new Error('no such key');
      return text;
    });
    await cache.registered;
  },
  commit: ({ key, text }) => void database.set(key, text),
  get: ({ key }) => cache.get(key).then(text => ({ text }), () => ({ failed: true })),
  invalidate({ key, count = 0, length = 0 }) {
    for (let n = 0; n < count; n++) cache.invalidate('k'.repeat(length) + n);
    cache.invalidate(key);
  },
  clear: () => cache.clear(),
  cancel: ({ call }) => open.get(call).abort(),
};

/** Registers a handler or a subscription now, or at the start. */
async function serve(register) {
  if (app) await register();
  else served.push(register);
}

async function respond({ id, do: name, value, times = 1, ...fields }) {
  const canceled = new AbortController();
  open.set(id, canceled);
  const options = { signal: canceled.signal };
  for (const [key, field] of Object.entries(fields)) {
    options[key.replace(/_./g, found => found[1].toUpperCase())] = ['timeout', 'keep'].includes(key) ? field * 1000 : field;
  }
  try {
    for (let i = 1; i < times; i++) await commands[name](options, decode(value));
    show({ id, ...(await commands[name](options, decode(value))) });
  } catch (error) {
    if (!(error instanceof StarlingError) && !canceled.signal.aborted) throw error;
    const { code, message, executed } = canceled.signal.aborted ? { code: 'CANCELED' } : error;
    show({ id, failure: { code, message, executed } });
  }
}

async function handle(request, { reply, error, wait, delay, gate }) {
  const { method, value, caller, metadata, missed, signal } = request;
  show({ saw: 'request', method, value: encode(value), caller, metadata, missed });
  if (gate) await released;
  try {
    await sleep(wait ? 3_600_000 : (delay ?? 0) * 1000, undefined, { signal });
  } catch (canceled) {
    show({ saw: 'canceled', method });
    throw canceled;
  }
  fail(error);
  return reply ? decode(reply) : value;
}

function fail(error) {
  if (error) throw new AppError(error.code, error.message);
}

/** Returns a value, and overwrites its bytes as soon as the library must have taken them. */
function reuse(value) {
  if (Buffer.isBuffer(value)) queueMicrotask(() => value.fill(0));
  return value;
}

function show(message) {
  writeSync(1, `${JSON.stringify(message)}\n`);
}

/** Returns the JavaScript value for a value of the driver protocol. */
function decode(value) {
  if (!value) return undefined;
  const [kind, content] = Object.entries(value)[0];
  return kind === 'size' ? Buffer.alloc(content) : kind === 'data' ? Buffer.from(content, 'base64') : content;
}

function encode(value) {
  if (value === undefined) return null;
  if (typeof value === 'string') return { text: value };
  if (!Buffer.isBuffer(value)) return { json: value };
  return value.length > 1000 ? { size: value.length } : { data: value.toString('base64') };
}

function entry({ key, node, value }) {
  return { key, node, value: encode(value) };
}

function checked(r) {
  try {
    r.check();
  } catch (error) {
    if (!(error instanceof StarlingError)) throw error;
    return error.message;
  }
  return 'passed';
}

function result(r) {
  const error = r.error && { code: r.error.code, message: r.error.message };
  const value = r.ok ? encode(r.value) : null;
  const { node, nodeId, verdict, executed, stage } = r;
  const workers = { applications_not_asked: r.applicationsNotAsked, has_pid: r.pid > 0 };
  return { node, node_id: nodeId, verdict, executed, stage, value, error, ...workers, check: checked(r) };
}

function results(r) {
  const summary = { outcome: r.outcome, left_out: r.leftOut, left_out_count: r.leftOutCount, check: checked(r) };
  return { results: r.map(result), extra: r.extra.map(result), ...summary };
}

for await (const line of createInterface({ input: process.stdin })) void respond(JSON.parse(line));
release();
await commands.close({});
process.exit();
