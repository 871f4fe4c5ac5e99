// The labels of the graph: short enough to tell members apart, and placed where they cover nothing.
import { svg } from './dom.js';

const height = 18; // of a label, in pixels
const gap = 11; // between the center of a node and its label
const ruler = document.createElement('canvas').getContext('2d');
ruler.font = '13px system-ui, sans-serif'; // as in page.css

// shortNames returns a function that shortens a name to its end, as for pods, or else to its start, as for host names. A name stays
// whole if both are ambiguous.
export function shortNames(names, length) {
  const forms = [(name) => `…${name.slice(1 - length)}`, (name) => `${name.slice(0, length - 1)}…`];
  const uses = Map.groupBy([...new Set(names)].flatMap((name) => forms.map((form) => form(name))), (text) => text);
  return (name) => (name.length <= length ? name : forms.map((form) => form(name)).find((text) => uses.get(text).length === 1) ?? name);
}

const overlap = (a, b) => a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

// placeLabels returns the elements for labels, each next to its point and within the area. A label covers neither a node nor an earlier
// label. It is left out if there is no room for it.
export function placeLabels(labels, nodes, area) {
  const taken = nodes.map(({ x, y }) => ({ x: x - 8, y: y - 8, width: 16, height: 16 }));
  return labels.flatMap((label) => {
    const box = candidates(label, area).find((b) => !taken.some((other) => overlap(b, other)));
    if (!box) {
      return [];
    }
    taken.push(box);
    return svg('text', { class: label.kind, x: box.x + box.width / 2, y: box.y + 13, 'text-anchor': 'middle' }, label.text);
  });
}

// candidates returns the boxes around a point in which its label can stand, first those that face away from the center.
function candidates({ x, y, text }, area) {
  const width = ruler.measureText(text).width + 6;
  const [left, right] = [x - gap - width, x + gap];
  const [above, below] = [y - gap - height, y + gap];
  const beside = (x < 0 ? [left, right] : [right, left]).map((start) => [start, y - height / 2]);
  const stacked = [x - width / 2, x - gap, x + gap - width].flatMap((start) => (y < 0 ? [above, below] : [below, above]).map((top) => [start, top]));
  const inArea = (start) => Math.max(area.x, Math.min(start, area.x + area.width - width));
  return (Math.abs(x) > 40 ? [beside[0], ...stacked, beside[1]] : [...stacked, ...beside]).map(([start, top]) => ({ x: inArea(start), y: top, width, height }));
}
