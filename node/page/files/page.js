// Receives the state of the cluster and passes changes to the parts of the page.
import { clock, count, element, keepInPlace, setClass, setRich, setText, span, time, updateList } from './dom.js';
import { updateMembers } from './members.js';
import { updateCalls } from './calls.js';
import { updateBuckets, updateTopics } from './lists.js';
import { updateGraph } from './graph.js';

const find = (id) => document.getElementById(id);

// facts has the newest value of each fact. Facts such as "member/ID" are in a map of their kind.
let facts;
let now = 0; // the node's clock at the last event. Ages stand still while no event arrives.
let heard = Date.now(); // the time of the last event
let lost = false; // the sidecar does not respond, so the facts are old
const changed = new Set();

function receive(event) {
  heard = Date.now();
  now = event.now;
  lost = false;
  if (event.all) {
    facts = { member: new Map(), stats: new Map(), source: new Map(), call: new Map() };
    Object.keys(facts).forEach((kind) => changed.add(kind));
  }
  for (const [key, value] of Object.entries(event.set ?? {})) {
    const [kind, id] = split(key);
    changed.add(kind);
    if (id) {
      facts[kind].set(id, value);
    } else {
      facts[kind] = value;
    }
  }
  for (const key of event.drop ?? []) {
    const [kind, id] = split(key);
    changed.add(kind);
    facts[kind].delete(id);
  }
  keepInPlace(update);
}

function split(key) {
  const slash = key.indexOf('/');
  return slash < 0 ? [key] : [key.slice(0, slash), key.slice(slash + 1)];
}

// update draws the page from facts and lost. Nothing else changes the title or the banner.
function update() {
  const began = performance.now();
  const any = (...kinds) => kinds.some((kind) => changed.has(kind));
  document.body.classList.toggle('lost', lost);
  updateHealth();
  if (!facts || document.hidden) {
    return; // a hidden tab shows only its title
  }
  markDirect();
  updateMembers(facts, now, any('member', 'stats', 'direct'));
  if (any('call', 'skipped', 'verdicts')) {
    updateCalls(facts);
  }
  if (any('topics') && facts.topics) {
    updateTopics(facts.topics);
  }
  if (any('buckets') && facts.buckets) {
    updateBuckets(facts.buckets);
  }
  updateSources();
  if (any('faults')) {
    updateFaults();
  }
  current &&= !any('member', 'stats', 'unreached', 'direct');
  drawGraph();
  changed.clear();
  performance.measure('update', { start: began, end: performance.now() });
}

// markDirect notes with which members this node has a direct connection for calls.
function markDirect() {
  const names = new Set(facts.direct);
  for (const { member } of facts.member.values()) {
    member.direct = names.has(member.name);
  }
}

// The graph is the slowest part of an update with hundreds of members. While it is not visible, it is drawn less often.
const hiddenEvery = 10_000;
let visible = false;
let current = false;
let drawnAt = 0;

function drawGraph() {
  if (facts && !current && (visible || Date.now() - drawnAt > hiddenEvery)) {
    updateGraph(facts);
    current = true;
    drawnAt = Date.now();
  }
}

new IntersectionObserver(([graph]) => {
  visible = graph.isIntersecting;
  drawGraph();
}).observe(find('connections'));

// The graph is drawn in pixels, so that its names have the same size on each screen.
addEventListener('resize', () => {
  current = false;
  drawnAt = 0;
  drawGraph();
});

function updateHealth() {
  find('lost').hidden = !lost;
  find('findings').hidden = lost || !facts;
  if (lost) {
    setClass(find('health'), 'bad');
    setText(find('headline'), `No connection to the sidecar${facts ? ` since ${clock(heard)}` : ''}`);
    document.title = `no connection · ${facts?.node.cluster ?? 'Starling'}`;
  } else if (facts) {
    updateFindings();
  }
}

function updateFindings() {
  const { cluster, name, version, alive, suspect = 0, asked } = facts.node;
  setText(find('cluster'), cluster);
  setText(find('node'), `seen from ${name}, Starling ${version}`);
  const failed = facts.findings.filter((f) => !f.ok);
  const notes = facts.findings.filter((f) => f.ok && f.fix); // for example: nodes have different versions
  const passed = facts.findings.filter((f) => f.ok && !f.fix);
  const calm = asked ? 'good' : ''; // until the members have replied, their problems are unknown
  setClass(find('health'), failed.length ? 'bad' : calm);
  const disconnected = [...facts.stats.values()].filter((stats) => stats.disconnected).length;
  const [headline, title] = [ // the first that applies, so that the tab says the same as the page
    [failed.length, `The cluster has ${count(failed.length, 'problem')}`, count(failed.length, 'problem')],
    [!asked, 'Asking the members', 'asking'],
    [disconnected, `The sidecars work, but an application has disconnected on ${count(disconnected, 'node')}`,
      'application disconnected'],
    [true, `The cluster is healthy: ${count(alive + suspect, 'member')}`, 'healthy'],
  ].find(([applies]) => applies).slice(1);
  setText(find('headline'), headline);
  document.title = `${title} · ${cluster}`;
  updateList(find('problems'), [...failed, ...notes].map((f, i) => [i, f]), () => element('li', {}, element('strong'), element('p'), element('p'), element('ul')), (e, f) => {
    setClass(e, f.ok ? 'note' : 'bad');
    setRich(e.children[0], f.saw);
    setText(e.children[1], f.ok ? '' : `Expected: ${f.what}.`);
    setRich(e.children[2], f.fix ? `${f.ok ? 'Note' : 'What to do'}: ${f.fix}.` : '');
    updateList(e.children[3], (f.also ?? []).map((text, i) => [i, text]), () => element('li'), setRich);
  });
  setText(find('passed'), `${count(passed.length, 'check')} passed`);
  updateList(find('checks'), passed.map((f, i) => [i, f]), () => element('li', { class: 'good' }, element('span', { class: 'mark' }), element('span')), (e, f) => {
    setRich(e.lastChild, `${sentence(f.what)}: ${f.saw}`);
  });
}

const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

function updateSources() {
  const sources = [...facts.source];
  find('no-sources').hidden = sources.length > 0;
  setRich(find('seeds'), facts.seeds ? `Note: ${facts.seeds}.` : '');
  const colors = { ok: 'good', failing: 'bad', suspicious: 'warn', starting: 'warn' };
  updateList(find('sources'), sources, () => element('li', {}, element('span', { class: 'mark' }), element('strong'), element('span')), (e, s) => {
    setClass(e, colors[s.state] ?? 'warn');
    setText(e.children[1], s.source);
    let text = ` lists ${count(s.listed ?? 0, 'address', 'addresses')}`;
    if (s.state === 'failing') {
      text = ` has failed for ${span(now - time(s.failing_since))}: ${s.last_error}`;
    } else if (s.state === 'suspicious') {
      text += `, and ${count(s.held, 'address', 'addresses')} more that disappeared: ${s.held_reason}`;
    } else if (s.state === 'starting') {
      text = ' has not returned a result yet';
    }
    if (s.state !== 'failing' && s.last_error) {
      text += `. Last error: ${s.last_error}`;
    }
    setRich(e.children[2], text);
  });
}

function updateFaults() {
  const faults = facts.faults ?? [];
  find('faults').hidden = faults.length === 0;
  find('faults-link').hidden = faults.length === 0;
  updateList(find('fault-list'), faults.map((f, i) => [i, f]), () => element('li', { class: 'warn' }, element('span', { class: 'mark' }), element('span')), (e, f) => {
    const where = { in: ' (only data from it)', out: ' (only data to it)' }[f.direction] ?? '';
    const peer = f.peer === '*' ? 'all members' : f.peer;
    setText(e.lastChild, [f.kind, f.value, `${peer}${where}, ends in ${f.duration.replace(/\.\d+/, '')}`].filter(Boolean).join(' '));
  });
}

// The sidecar sends an event each second. Without them, the page must not look as if it were current.
const silence = 5000;
let timer = setTimeout(lose, silence);

function lose() {
  lost = true;
  update();
}

// A character such as U+202E in a name would reverse the text that follows, so the page shows its number instead.
const visibly = (text) => text.replace(/\p{Bidi_Control}/gu, (c) => `<U+${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}>`);

document.addEventListener('visibilitychange', update);
find('filter').addEventListener('input', update);
find('more-members').addEventListener('click', update); // after the listener in members.js
find('all-calls').addEventListener('click', () => { changed.add('call'); update(); });

const events = new EventSource('events');
let reconnects = false; // the sidecar has closed the stream on purpose, because many tabs are open
events.addEventListener('error', () => {
  if (!reconnects) {
    lose();
  }
  reconnects = false;
});
events.addEventListener('message', (e) => {
  clearTimeout(timer); // not an interval, which browsers slow down to once a minute in a hidden tab
  timer = setTimeout(lose, silence);
  const event = JSON.parse(visibly(e.data));
  reconnects = event.last;
  receive(event);
});
