// Helpers to create and change elements. Names and reasons come from other nodes and applications: they are only ever used as text.

// element creates an element. Attributes that are undefined or false are left out.
export function element(tag, attributes = {}, ...children) {
  const e = document.createElement(tag);
  setAttributes(e, attributes);
  e.append(...children.filter((c) => c !== undefined && c !== ''));
  return e;
}

export function svg(tag, attributes = {}, ...children) {
  const e = document.createElementNS('http://www.w3.org/2000/svg', tag);
  setAttributes(e, attributes);
  e.append(...children);
  return e;
}

function setAttributes(e, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) {
      e.setAttribute(name, value);
    }
  }
}

// setChildren is like replaceChildren, but keeps the elements and characters that stay the same, and so a selection.
export function setChildren(e, ...children) {
  const nodes = children.filter((c) => c !== '').map((c) => (c instanceof Node ? c : new Text(c)));
  nodes.forEach((node, i) => {
    const old = e.childNodes[i];
    if (!old) {
      e.append(node);
    } else if (old instanceof Text && node instanceof Text) {
      editText(old, node.data);
    } else if (old.cloneNode().isEqualNode(node.cloneNode())) {
      setChildren(old, ...node.childNodes);
    } else {
      old.replaceWith(node);
    }
  });
  [...e.childNodes].slice(nodes.length).forEach((node) => node.remove());
}

// editText replaces what is between the beginning and the end that a node has in common with a text.
function editText(node, text) {
  const old = node.data;
  const most = Math.min(old.length, text.length);
  let start = 0;
  let end = 0;
  while (start < most && old[start] === text[start]) {
    start++;
  }
  while (start + end < most && old.at(-1 - end) === text.at(-1 - end)) {
    end++;
  }
  node.replaceData(start, old.length - start - end, text.slice(start, text.length - end));
}

// setText and setClass do nothing if there is no change, so that the browser does not draw the element again.
export function setText(e, text) {
  if (e.textContent !== text) {
    setChildren(e, text);
  }
}

// setRich does the same, and shows what is between backticks as code. It returns the element.
export function setRich(e, text) {
  if (e.rich !== text) {
    e.rich = text;
    setChildren(e, ...text.split('`').map((part, i) => (i % 2 ? element('code', {}, part) : part)));
  }
  return e;
}

export function setClass(e, names) {
  if (e.getAttribute('class') !== names) {
    e.setAttribute('class', names);
  }
}

// updateList makes the elements of a parent match a list of [key, item]. It creates and removes only what has changed, so that the focus
// and open details stay where they are. Elements of the parent that it did not create stay first.
export function updateList(parent, items, create, update) {
  parent.listed ??= { elements: new Map(), after: parent.lastElementChild };
  const { elements: known, after } = parent.listed;
  const wanted = new Set(items.map(([key]) => key));
  for (const [key, e] of known) {
    if (!wanted.has(key)) {
      e.remove();
      known.delete(key);
    }
  }
  let next = after ? after.nextElementSibling : parent.firstElementChild;
  for (const [key, item] of items) {
    let e = known.get(key);
    if (!e) {
      e = create(item);
      known.set(key, e);
    }
    update?.(e, item);
    if (e === next) {
      next = next.nextElementSibling;
    } else if (e.isConnected) {
      move(e, next);
    } else {
      parent.insertBefore(e, next);
    }
  }
}

// move puts an element before another one. That ends the focus and the selection in it, so move restores them.
function move(e, next) {
  const focused = document.activeElement;
  const { anchorNode, anchorOffset, focusNode, focusOffset, isCollapsed } = getSelection();
  next.before(e);
  if (e.contains(focused)) {
    focused.focus({ preventScroll: true });
  }
  if (!isCollapsed && (e.contains(anchorNode) || e.contains(focusNode))) {
    getSelection().setBaseAndExtent(anchorNode, anchorOffset, focusNode, focusOffset);
  }
}

// isInUse reports whether the user has opened or focused a row. Such a row stays in its list.
export const isInUse = (row) => row.contains(document.activeElement) || row.querySelector('[aria-expanded="true"]') !== null;

// keepInPlace calls a function that changes the page. It then scrolls so that the element with the focus, or else the
// first open row in view, is where it was. Browsers do that only for what is at the top of the window.
export function keepInPlace(change) {
  const top = (e) => e.getBoundingClientRect().top;
  const isInView = (e) => top(e) < innerHeight && (e.closest('li, tbody') ?? e).getBoundingClientRect().bottom > 0;
  const anchor = [...document.querySelectorAll('main :focus'), ...document.querySelectorAll('[aria-expanded="true"]')].find(isInView);
  const before = anchor && top(anchor);
  change();
  const moved = anchor?.checkVisibility() ? top(anchor) - before : 0;
  if (Math.abs(moved) >= 1) {
    document.body.style.minHeight = `${scrollY + moved + innerHeight}px`; // a short page could not scroll that far
    scrollBy({ top: moved, behavior: 'instant' });
  }
}

// toggle makes a button show and hide details, which are created when they are needed.
export function toggle(button, open, close) {
  button.setAttribute('aria-expanded', 'false');
  button.addEventListener('click', () => {
    const expand = button.getAttribute('aria-expanded') === 'false';
    button.setAttribute('aria-expanded', String(expand));
    (expand ? open : close)();
  });
}

// time returns the milliseconds of a time of the API, or 0.
export const time = (t) => (t ? t.seconds * 1000 + (t.nanos ?? 0) / 1e6 : 0);

// span formats milliseconds in their largest suitable unit.
export function span(ms) {
  for (const [unit, length] of [['d', 864e5], ['h', 36e5], ['min', 6e4]]) {
    if (ms >= 2 * length) {
      return `${Math.floor(ms / length)} ${unit}`;
    }
  }
  return `${Math.max(0, Math.floor(ms / 1000))} s`;
}

// duration formats the milliseconds that a response took.
export function duration(ms) {
  if (ms >= 1000) {
    return `${(ms / 1000).toFixed(ms >= 1e4 ? 0 : 1)} s`;
  }
  return `${ms >= 10 ? ms.toFixed(0) : ms.toPrecision(2)} ms`;
}

export const count = (n, one, many = `${one}s`) => `${n.toLocaleString('en')} ${n === 1 ? one : many}`;

export const clock = (ms) => new Date(ms).toLocaleTimeString('en-GB');

// stateOf returns a member's status, or "draining" for a living member that should get no new work.
export const stateOf = (member) => (member.status === 'alive' && member.draining ? 'draining' : member.status);

// sortable returns a text whose order is that of the names, with numbers in the order of their values. Comparing such texts is much faster
// than Intl.Collator.
export const sortable = (name) => name.replace(/\d+/g, (digits) => digits.padStart(12, '0'));

export const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
