// The graph of connections. This node is in the center, its peers are around it, and the other members are on a ring, ordered by zone, so that
// a problem of a whole zone is visible. If there are many members, only those with a problem have a name, and only the connections of this
// node and failed ones are drawn.
import { compare, count, setText, sortable, stateOf, svg } from './dom.js';
import { placeLabels, shortNames } from './labels.js';

const find = (id) => document.getElementById(id);
const radiusMax = { x: 340, y: 180 }; // of the ring of other members, in pixels. The ring of peers is half as large.
const margin = 40; // around the ring, for names
const named = 24; // maximum number of other members with names
const connected = 100; // maximum number of members for which all connections are drawn

export function updateGraph({ member, stats, unreached }) {
  const members = [...member.values()].map((m) => m.member).filter((m) => m.status !== 'left');
  members.forEach((m) => { m.order ??= `${m.zone ?? ''} ${sortable(m.name)}`; });
  members.sort((a, b) => compare(a.order, b.order));
  const self = members.filter((m) => m.self);
  const peers = members.filter((m) => m.linked);
  const others = members.filter((m) => !m.self && !m.linked);
  const graph = find('graph');
  const width = graph.parentElement.clientWidth;
  const radius = { x: Math.min(radiusMax.x, width / 2 - margin), y: radiusMax.y };
  const inner = others.length ? 0.5 : 0.7;
  // The rings are a quarter turn apart, so that this node and a peer are not in line with an outer member.
  const places = new Map([...ring(self, radius, 0, 0), ...ring(peers, radius, inner, -Math.PI / 2), ...ring(others, radius, 1, 0)]);
  const lines = members.length > connected ? [] : between(stats, places);
  lines.push(...peers.map((m) => line(places.get(self[0]?.node_id), places.get(m.node_id), 'own')));
  for (const [from, to] of unreached ?? []) {
    lines.push(line(places.get(from), places.get(to), 'blocked'));
  }
  const isWell = (m) => stateOf(m) === 'alive';
  const labels = others.length <= named ? others : others.filter((m) => !isWell(m)).slice(0, named);
  const area = visible([...places.values()], width);
  graph.setAttribute('viewBox', [area.x, area.y, area.width, area.height].map(round).join(' '));
  const short = shortNames(members.map((m) => m.name), Math.max(10, Math.floor(width / 50)));
  const names = [...self, ...peers, ...labels].sort((a, b) => isWell(a) - isWell(b))
    .map((m) => ({ ...places.get(m.node_id), text: `${short(m.name)}${isWell(m) ? '' : ` (${stateOf(m)})`}` }));
  graph.replaceChildren(
    ...lines,
    ...others.filter(isWell).map((m) => node(m, places, others.length > 60 ? 3 : 7)),
    ...others.filter((m) => !isWell(m)).map((m) => node(m, places, 7)),
    ...peers.map((m) => node(m, places, 8)),
    ...self.map((m) => node(m, places, 10)),
    ...placeLabels([...names, ...zones(others, places)], names, area));
  setText(find('connections-text'), describe(self, peers, others, unreached ?? []));
}

// between returns the connections that other members have reported.
function between(stats, places) {
  const byStart = new Map([...places].map(([id, place]) => [id.slice(0, 8), place]));
  return [...stats].flatMap(([id, { peers = [] }]) => peers.map((peer) => line(places.get(id), byStart.get(peer), 'other')));
}

// visible returns the area around the places.
function visible(places, width) {
  const top = Math.min(...places.map(({ y }) => y)) - margin;
  const bottom = Math.max(...places.map(({ y }) => y)) + margin;
  return { x: -width / 2, y: top, width, height: bottom - top };
}

// ring places members on an ellipse, to both sides of the angle `middle`, with a gap after each zone.
function ring(members, radius, scale, middle) {
  const gap = members.length / 60;
  let place = 0;
  const at = members.map((m, i) => {
    place += i > 0 && m.zone !== members[i - 1].zone ? 1 + gap : 1;
    return place;
  });
  // A link between opposite members would hide behind the links of the center, so the number of places is odd.
  const spare = members.length % 2 === 0 ? 1 : 0;
  const all = place + spare + (members.length && members[0].zone !== members.at(-1).zone ? gap : 0);
  return members.map((m, i) => {
    const angle = middle + (2 * Math.PI * (at[i] - (place + 1) / 2)) / all;
    return [m.node_id, { x: scale * radius.x * Math.cos(angle), y: scale * radius.y * Math.sin(angle) }];
  });
}

// zones returns the labels of the zones, each for the member in its middle.
function zones(members, places) {
  const byZone = Map.groupBy(members, (m) => m.zone ?? '');
  if (byZone.size < 2) {
    return [];
  }
  return [...byZone].map(([zone, list]) => ({ ...places.get(list[Math.floor(list.length / 2)].node_id), text: zone, kind: 'zone-name' }));
}

const round = (n) => n.toFixed(1);

function line(a, b, name) {
  return a && b ? svg('line', { class: name, x1: round(a.x), y1: round(a.y), x2: round(b.x), y2: round(b.y) }) : '';
}

function node(m, places, radius) {
  const { x, y } = places.get(m.node_id);
  return svg('circle', { class: `node ${m.self ? 'self' : ''} ${stateOf(m)}`, cx: round(x), cy: round(y), r: radius }, svg('title', {}, `${m.name}: ${stateOf(m)}`));
}

function describe(self, peers, others, unreached) {
  const text = `${self[0]?.name ?? 'This node'} has links to ${peers.map((m) => m.name).join(', ') || 'no other member'}`;
  const running = others.filter((m) => m.status !== 'down');
  const direct = running.filter((m) => m.direct).length;
  const ways = [[direct, 'over direct connections for calls'], [running.length - direct, 'through its peers']]
    .filter(([number]) => number > 0).map(([number, way]) => `${number} more ${way}`);
  const more = ways.length ? `. It reaches ${ways.join(', and ')}` : '';
  return `${text}${more}.${unreached.length ? ` Dashed lines: ${count(unreached.length, 'failed connection')}.` : ''}`;
}
