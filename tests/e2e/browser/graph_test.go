package browser

// hiddenLinks draws fully connected clusters of up to eight nodes. It returns the sizes at which a link passes through
// a third node, where the links of that node would hide it.
const hiddenLinks = `[3, 4, 5, 6, 7, 8].filter((size) => {
  const ids = Array.from({ length: size }, (_, i) => 'node-' + i);
  const member = new Map(ids.map((id, i) =>
    [id, { member: { node_id: id, name: id, status: 'alive', self: i === 0, linked: i > 0 } }]));
  window.updateGraph({ member, stats: new Map() });
  const nodes = [...document.querySelectorAll('#graph circle')]
    .map((c) => ({ x: c.cx.baseVal.value, y: c.cy.baseVal.value, r: c.r.baseVal.value }));
  const distance = (a, b, c) =>
    Math.abs((b.x - a.x) * (c.y - a.y) - (b.y - a.y) * (c.x - a.x)) / Math.hypot(b.x - a.x, b.y - a.y);
  return nodes.length !== size || nodes.some((a) => nodes.some((b) => nodes.some((c) =>
    new Set([a, b, c]).size === 3 && distance(a, b, c) < c.r)));
})`

// importGraph lets expressions draw a graph with window.updateGraph.
func (b *tab) importGraph() {
	b.t.Helper()
	b.eval(`import(new URL('graph.js', location)).then((graph) => { window.updateGraph = graph.updateGraph; })`)
	b.wait(`window.updateGraph !== undefined`)
}

// wantNoHiddenLinks overwrites the page's graph.
func (b *tab) wantNoHiddenLinks() {
	b.t.Helper()
	b.importGraph()
	if sizes := b.eval(hiddenLinks); sizes != "" {
		b.t.Errorf("with %s nodes, the graph has three on one line, want each link to be visible", sizes)
	}
}
