// The tables of topics and buckets.
import { count, element, setClass, setRich, setText, updateList } from './dom.js';

const usual = 10; // rows, unless the user wants to see all

const find = (id) => document.getElementById(id);
const rate = (n = 0) => (n > 0 && n < 10 ? n.toFixed(1) : Math.round(n).toLocaleString('en'));

function size(bytes = 0) {
  const [unit, length] = [['MiB', 2 ** 20], ['KiB', 2 ** 10]].find(([, n]) => bytes >= n) ?? ['B', 1];
  return `${rate(bytes / length).replace(/\.0$/, '')} ${unit}`;
}

// table returns a function that shows rows in the table of a section. A row is a list of texts, of which the first is its key.
function table(id) {
  const section = find(id);
  const button = section.querySelector('button');
  const heads = [...section.querySelectorAll('th')];
  let showAll = false;
  let rows = [];
  const create = () => element('tbody', { role: 'rowgroup' }, element('tr', { role: 'row' },
    ...heads.map((head) => element('td', { role: 'cell', 'data-label': head.textContent }))));
  const fill = (e, row) => row.forEach((text, i) => {
    const cell = e.firstChild.children[i];
    setText(cell, text);
    setClass(cell, `${heads[i].className}${'loss' in heads[i].dataset && text !== '0' ? ' bad' : ''}`);
  });
  const draw = () => {
    section.querySelector('table').hidden = rows.length === 0;
    updateList(section.querySelector('table'), rows.slice(0, showAll ? Infinity : usual).map((row) => [row[0], row]), create, fill);
    button.hidden = rows.length <= usual;
    setText(button, showAll ? `Show fewer ${id}` : `Show ${rows.length} ${id}`);
  };
  button.addEventListener('click', () => {
    showAll = !showAll;
    draw();
  });
  return (latest) => {
    rows = latest;
    draw();
  };
}

const showTopics = table('topics');
const showBuckets = table('buckets');

export function updateTopics({ topics = [], subscriptions = 0, truncated, incomplete }) {
  showTopics(topics.map((t) => {
    const nodes = (t.nodes ?? []).slice(0, 3);
    const more = (t.node_count ?? 0) - nodes.length;
    const where = `${nodes.join(', ')}${more ? ` and ${more} more` : ''}`;
    return [t.name, `${(t.subscribers ?? 0).toLocaleString('en')}${incomplete ? ' or more' : ''}`,
      rate(t.published_per_second), rate(t.received_per_second), rate(t.dropped_per_second),
      incomplete ? `${where} (some nodes are missing)`.trim() : where];
  }));
  let text = `${count(topics.length, 'topic')}, ${count(subscriptions, 'subscription')}`;
  if (truncated) {
    text = `${count(subscriptions, 'subscription')}; these are the ${topics.length} busiest topics, and \`starling topics PREFIX\` finds others`;
  }
  const none = incomplete
    ? 'The nodes that replied know no topic.'
    : 'None. A topic appears here when it has a subscriber or a recent message, for example from `starling publish`.';
  setRich(find('topics-text'), topics.length ? text : none);
  setRich(find('topics-missing'), incomplete ? `Incomplete: ${incomplete}` : '');
}

export function updateBuckets({ count: all, largest }) {
  const buckets = largest ?? [];
  showBuckets(buckets.map((b) => [b.name, (b.entries ?? 0).toLocaleString('en'), size(b.bytes), b.policy]));
  const rest = all > buckets.length ? `; these are the ${buckets.length} largest, and \`starling state list\` shows all` : '';
  setRich(find('buckets-text'), all ? `${count(all, 'bucket')} on this node${rest}` : 'None. A bucket of the replicated state appears here when it has an entry, for example from `starling state put`.');
}
