// The table of members: those with a problem first, each with the evidence for its state.
import { clock, compare, duration, element, isInUse, setClass, setRich, setText, sortable, span, stateOf, time, toggle, updateList } from './dom.js';

const usual = 15; // rows, unless more members have a problem or the user wants to see more
const step = 100; // how many rows the button adds; updates of many rows take time

const find = (id) => document.getElementById(id);
const table = find('members').querySelector('table');
const button = find('more-members');
let sorted = [];
let more = 0; // rows that the user wants to see in addition

button.addEventListener('click', () => { more += step; });

// remarks returns a node's problems, and its note about disconnected applications.
function remarks(stats) {
  return [stats?.disconnected, ...(stats?.problems ?? [])].filter(Boolean);
}

// rank is the order of the table: what needs attention comes first.
function rank({ m, stats }) {
  return { down: 0, suspect: 1, draining: 2, alive: remarks(stats).length ? 2 : 3, left: 4 }[stateOf(m.member)] ?? 3;
}

export function updateMembers({ member, stats }, now, changed) {
  if (changed) {
    sorted = [...member.values()].map((m) => ({ m, stats: stats.get(m.member.node_id) }));
    sorted.forEach((row) => {
      row.rank = rank(row);
      row.m.order ??= sortable(row.m.member.name);
    });
    sorted.sort((a, b) => a.rank - b.rank || compare(a.m.order, b.m.order));
    // A member that restarts keeps only its name, and with it its row. The index separates two that claim one name.
    for (const [name, same] of Map.groupBy(sorted, (row) => row.m.member.name)) {
      same.forEach((row, i) => { row.key = `${i} ${name}`; });
    }
    const count = {};
    sorted.forEach(({ m }) => { count[stateOf(m.member)] = (count[stateOf(m.member)] ?? 0) + 1; });
    setText(find('members-count'), Object.entries(count).map(([status, n]) => `${n.toLocaleString('en')} ${status}`).join(', '));
    for (const column of ['name', 'zone', 'version']) {
      const longest = sorted.reduce((most, { m }) => Math.max(most, m.member[column]?.length ?? 0), 0);
      table.classList.toggle(`no-${column}`, longest === 0);
      table.style.setProperty(`--${column}`, `${0.64 * longest}rem`); // not ch: the head has a smaller font
    }
  }
  const words = find('filter').value.toLowerCase().split(/\s+/).filter(Boolean);
  const matching = words.length ? sorted.filter(({ m }) => words.every((word) => searched(m.member).includes(word))) : sorted;
  const problems = matching.filter((row) => row.rank < 3).length;
  const shown = Math.min(matching.length, Math.max(usual, Math.min(problems, step)) + more);
  const inUse = new Set([...table.tBodies].filter(isInUse).map((body) => body.key));
  const rows = matching.map((row) => [row.key, row]).filter(([key], i) => i < shown || inUse.has(key));
  updateList(table, rows, create, (e, row) => fill(e, row, now));
  setText(find('no-members'), matching.length ? '' : 'No member matches the filter.');
  const hidden = matching.length - rows.length;
  button.hidden = hidden === 0;
  setText(button, `Show ${Math.min(step, hidden)} more of ${matching.length.toLocaleString('en')} members`);
}

const searched = (m) => [m.name, stateOf(m), m.zone, m.version, ...(m.addresses ?? [])].join(' ').toLowerCase();

function create({ key }) {
  const cell = (name) => element('td', { role: 'cell', class: name });
  const name = element('button', { type: 'button' });
  const state = element('td', { role: 'cell' }, element('span', {}, element('span', { class: 'mark' }), element('span')));
  const row = element('tr', { role: 'row' }, element('td', { role: 'cell' }, name), state, cell('quiet'), cell('zone'), cell('version'), cell('number'), cell('evidence'));
  const body = element('tbody', { role: 'rowgroup' }, row);
  body.key = key;
  toggle(name, () => {
    body.append(element('tr', { role: 'row', class: 'detail' }, element('td', { role: 'cell', colspan: 7 }, element('dl'))));
    fillDetails(body);
  }, () => body.lastChild.remove());
  return body;
}

function fill(body, row, now) {
  const { m, stats } = row;
  const [name, state, age, zone, version, trip, evidence] = body.firstChild.children;
  setText(name.firstChild, m.member.name);
  setClass(state.firstChild, stateOf(m.member));
  setText(state.firstChild.lastChild, stateOf(m.member));
  setText(age, stateOf(m.member) === 'draining' ? '' : span(now - time(m.since))); // the start of a drain is not known
  setRich(evidence, explain(m, stats));
  evidence.classList.toggle('warn', stateOf(m.member) === 'alive' && remarks(stats).length > 0);
  setText(zone, m.member.zone ?? '');
  setText(version, m.member.version ?? '');
  setText(trip, !stats ? '' : stats.replied && m.member.status !== 'down' ? duration(stats.round_trip_seconds * 1000) : 'no reply');
  if (body.m !== m || body.stats !== stats) {
    body.m = m;
    body.stats = stats;
    if (body.childElementCount > 1) {
      fillDetails(body);
    }
  }
}

// explain returns why a member has its state.
function explain(m, stats) {
  if (m.member.status === 'left') {
    return 'shut down cleanly';
  }
  if (m.member.status !== 'alive') {
    return m.reason ?? '';
  }
  if (remarks(stats).length) {
    return remarks(stats).join('; ');
  }
  if (m.member.draining) {
    return 'should get no new work';
  }
  if (m.member.self) {
    return 'this node';
  }
  if (m.member.linked) {
    return 'connected to this node as a peer';
  }
  return m.member.direct ? 'connected to this node for calls' : 'replies through other members';
}

function fillDetails(body) {
  const { m, stats } = body;
  const list = body.lastChild.firstChild.firstChild;
  const at = (t) => (t ? `${new Date(time(t)).toLocaleDateString('en-CA')} ${clock(time(t))}` : '');
  const facts = {
    Address: m.member.addresses?.join(' '),
    'Node ID': m.member.node_id,
    Zone: m.member.zone,
    Version: m.member.version,
    [`${m.member.status[0].toUpperCase()}${m.member.status.slice(1)} since`]: at(m.since),
    Reason: m.reason,
    'Reported down by': m.reported_down_by?.join(', '),
    'Reported alive by': m.reported_alive_by?.join(', '),
    'Last contact': at(m.heard),
    Problems: stats?.problems.join('; '),
    Load: load(stats),
    Methods: m.member.handlers?.join(', '),
    Groups: m.member.groups?.join(', '),
    Tags: Object.entries(m.member.tags ?? {}).map((pair) => pair.join('=')).join(', '),
  };
  const cells = Object.entries(facts).filter(([, text]) => text)
    .flatMap(([name, text]) => [[`dt ${name}`, { tag: 'dt', text: name }], [`dd ${name}`, { tag: 'dd', text }]]);
  updateList(list, cells, ({ tag }) => element(tag), (e, { text }) => setRich(e, text));
}

// load returns the work of a node: what `starling top` shows.
function load(stats) {
  if (!stats?.replied) {
    return '';
  }
  const rate = (n) => `${n > 0 && n < 10 ? n.toFixed(1) : n.toFixed(0)}/s`;
  const rates = stats.started_per_second === undefined ? [] : [
    `${rate(stats.started_per_second)} calls started`, `${rate(stats.failed_per_second)} failed results`,
    `${rate(stats.served_per_second)} requests served`, `${rate(stats.errors_per_second)} errors`,
    ...(stats.handler_seconds ? [`${duration(stats.handler_seconds * 1000)} in handlers`] : [])];
  return [...rates, `${stats.open_requests} open requests`, `${Math.round(stats.memory_bytes / 2 ** 20)} MiB of memory`].join(', ');
}
