// The list of calls: for each a strip with one bar per node, and the results when it is open.
import {
  clock, compare, count, duration, element, isInUse, setChildren, setRich, setText, sortable, svg, toggle, updateList,
} from './dom.js';

const usual = 10; // successful calls
const usualFailures = 5; // of each method
const resultsMax = 50; // of one call
const namesMax = 3; // of one verdict in a closed row
const labelsMax = 6; // in a closed row; handlers can return any number of error codes
const lowest = 0.12; // height of the shortest bar

const find = (id) => document.getElementById(id);
const button = find('all-calls');
let showAll = false;

button.addEventListener('click', () => { showAll = !showAll; });

const verdictOf = (r) => r.verdict ?? 'replied';

// labelOf returns the word that stands for a result, with the code of the handler's error, as in "app_error exit_1".
const labelOf = (r) => (r.excused ? 'excused' : [verdictOf(r), r.code].filter(Boolean).join(' '));

// nameOf returns the node of a result, with its worker if the call has asked each one.
function nameOf(r) {
  const worker = [r.worker, r.pid && `pid ${r.pid}`].filter(Boolean).join(', ');
  return worker ? `${r.name} (${worker})` : r.name;
}

// kind returns the color and pattern of a verdict.
function kind(r) {
  if (r.excused) {
    return 'excused';
  }
  switch (verdictOf(r)) {
    case 'replied': case 'delivered': return 'good';
    case 'app_error': case 'abandoned': return 'warn';
    default: return 'bad';
  }
}

export function updateCalls({ call, skipped, verdicts }) {
  const list = find('call-list');
  // A call that the user has opened or focused stays, even if the sidecar has dropped it.
  const held = new Map([...list.children].filter(isInUse).map((e) => [e.id, e.call]));
  const all = [...new Map([...held, ...call])].sort(([, a], [, b]) => !a.failed - !b.failed || b.start - a.start);
  const shares = Map.groupBy(all, ([, c]) => (c.failed ? c.method : null));
  const newest = new Set([...shares].flatMap(([method, calls]) => calls.slice(0, method === null ? usual : usualFailures)));
  const few = all.filter((row) => newest.has(row) || held.has(row[0]));
  updateList(list, (showAll ? all : few).map(([id, c]) => [id, { id, c }]), ({ id }) => create(id, verdicts), (item, { c }) => fill(item, c, verdicts));
  find('no-calls').hidden = all.length > 0;
  button.hidden = few.length === all.length;
  setText(button, showAll ? 'Show fewer calls' : `Show all ${all.length} calls`);
  find('skipped').hidden = skipped.calls === 0;
  setText(find('skipped'), `${count(skipped.calls, 'more call is', 'more calls are')} not listed, of which ${skipped.failed.toLocaleString('en')} failed.`);
}

// create creates the element of a call, and fill shows the call in it.
function create(id, verdicts) {
  const open = element('button', { type: 'button', class: 'call' });
  const item = element('li', { id }, open);
  toggle(open, () => item.append(details(item.call, verdicts)), () => item.lastChild.remove());
  return item;
}

function fill(item, c, verdicts) {
  if (item.call && item.call.retries === c.retries) {
    return; // only a retry changes a call
  }
  item.call = c;
  c.results ??= [];
  c.results.forEach((r) => { r.order = sortable(nameOf(r)); });
  c.results.sort((a, b) => compare(a.order, b.order));
  const part = (name, ...children) => element('span', { class: name }, ...children);
  setChildren(item.firstChild,
    part('time quiet', clock(c.start)), part('method', c.method), strip(c.results),
    part('outcome', c.failed ? part('bad', part('mark')) : '', setRich(element('span'), outcome(c))),
    part('elapsed number', duration(c.ms)));
  const results = item.querySelector('.results');
  if (results) {
    setChildren(results, ...details(c, verdicts).childNodes);
  }
}

// outcome counts the results and names the nodes that failed, for example "outcome some: 3 replied, 1 down (node-4)".
function outcome(c) {
  if (c.error) {
    return c.error;
  }
  if (c.broadcast && !c.canceled) {
    return `${c.count > 1 ? `${c.count} messages ` : ''}sent without confirmation`;
  }
  const byNode = Map.groupBy(c.results, (r) => r.name);
  const shortName = (r) => (r.pid && byNode.get(r.name).length > 1 ? `${r.name} pid ${r.pid}` : r.name);
  const describe = ([label, list]) => {
    const isExpected = kind(list[0]) === 'good' || (label === 'abandoned' && !c.failed);
    return `${list.length} ${label}${isExpected ? '' : ` (${names([...new Set(list.map(shortName))])})`}`;
  };
  const groups = [...Map.groupBy(c.results, labelOf)].sort((a, b) => b[1].length - a[1].length);
  const more = groups.length > labelsMax ? ', and others' : '';
  const counts = groups.slice(0, labelsMax).map(describe).join(', ') || 'no target';
  const retries = c.retries ? `, after ${count(c.retries, 'retry', 'retries')}` : '';
  return `${prefix(c)}${counts}${more}${lacking(c)}${retries}`;
}

function prefix(c) {
  if (c.canceled) {
    return 'the caller gave up: ';
  }
  if (!c.outcome) {
    return '';
  }
  return c.enough ? 'enough replies: ' : `outcome ${c.outcome}: `;
}

// lacking returns what a failed call lacks besides its results.
function lacking(c) {
  if (c.failed && c.left_out) {
    return `, ${c.left_out_count} left out (${names(c.left_out, c.left_out_count)})`;
  }
  return c.outcome === 'unknown' && c.problem ? `; ${c.problem}` : '';
}

function names(list, all = list.length) {
  return `${list.slice(0, namesMax).join(', ')}${all > namesMax ? ` and ${all - namesMax} more` : ''}`;
}

// strip draws one bar for each node, in the order of their names, so that a node that often fails is a column in the list. If there are many
// nodes, bars of failures are wider than the others.
function strip(results) {
  const height = 30;
  const many = results.length > 60;
  const width = many ? 4 : 8;
  const slowest = Math.max(...results.map((r) => r.ms), 0.01);
  const paths = { good: '', excused: '', warn: '', bad: '' };
  results.forEach((r, i) => {
    const failed = kind(r) === 'bad';
    const h = failed ? height : height * Math.max(lowest, r.ms / slowest);
    const w = many ? (failed ? results.length / 12 + width : width) : width - 1.5;
    paths[kind(r)] += `M${Math.max(0, Math.min(i * width, results.length * width - w))} ${height}v${-h}h${w}v${h}z`;
  });
  const total = Math.max(results.length * width, 1);
  return svg('svg', { class: 'strip', viewBox: `0 0 ${total} ${height}`, width: total, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    ...Object.entries(paths).filter(([, d]) => d).map(([name, d]) => svg('path', { class: name, d })));
}

function details(c, verdicts) {
  const { results } = c;
  const order = { bad: 0, warn: 1, excused: 2, good: 3 };
  const sorted = [...results].sort((a, b) => order[kind(a)] - order[kind(b)] || b.ms - a.ms);
  const slowest = Math.max(...results.map((r) => r.ms), 0.01);
  const list = element('ul', {}, ...sorted.slice(0, resultsMax).map((r) => result(r, slowest)));
  const failed = new Set(sorted.filter((r) => kind(r) !== 'good' && !r.excused).map(verdictOf));
  return element('div', { class: 'results' },
    element('p', { class: 'quiet' }, `${c.kind} ${c.id ?? ''}${c.count > 1 ? `, a batch of ${c.count} messages` : ''}${c.retries ? `, ${count(c.retries, 'retry', 'retries')}` : ''}${c.trace ? `, trace ${c.trace}` : ''}`),
    c.problem && c.outcome ? explanation(`Outcome ${c.outcome}`, c.problem) : '',
    ...[...failed].filter((v) => verdicts[v]).map((v) => explanation(v, verdicts[v].join(' '))),
    results.some((r) => r.excused) ? explanation('excused', 'The instance starts or stops, so its failure does not fail the call.') : '',
    list,
    sorted.length > resultsMax ? element('p', { class: 'quiet' }, `${sorted.length - resultsMax} more results are not listed.`) : '');
}

function explanation(verdict, text) {
  return element('p', {}, element('strong', {}, verdict), ': ', setRich(element('span'), text));
}

function result(r, slowest) {
  const bar = element('div', { class: `bar ${kind(r)}` });
  bar.style.width = `${(100 * r.ms) / slowest}%`;
  return element('li', {},
    element('span', {}, nameOf(r)),
    element('span', { class: 'track', 'aria-hidden': 'true' }, bar),
    element('span', {}, element('strong', { class: kind(r) === 'good' ? '' : kind(r) }, labelOf(r)), `${r.excused ? `, ${verdictOf(r)}` : ''}${r.ms ? ` ${duration(r.ms)}` : ''}${r.executed ? `, executed: ${r.executed}` : ''}${r.stage ? `, stage: ${r.stage}` : ''}`),
    r.reason ? reason(r) : '');
}

// reason shows why a node failed. Only in the sidecar's own texts do backticks mean code.
function reason(r) {
  const e = element('span', { class: 'reason' }, r.reason);
  return verdictOf(r) === 'app_error' ? e : setRich(e, r.reason);
}
