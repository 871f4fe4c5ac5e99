package browser

import (
	"fmt"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// unreadable returns what is wrong with the layout of twelve members.
const unreadable = `(() => {
  const box = (e) => {
    if (!(e instanceof SVGTextElement)) {
      return e.getBoundingClientRect();
    }
    const { x, y, width, height } = e.getBBox(); // Firefox's other box adds a wide margin for the invisible outline
    const m = e.getScreenCTM();
    return new DOMRect(x * m.a + m.e, y * m.d + m.f, width * m.a, height * m.d);
  };
  const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  const graph = box(document.querySelector('#graph'));
  const labels = [...document.querySelectorAll('#graph text')];
  const names = labels.filter((e) => /x\d\dkq/.test(e.textContent));
  const each = (list, isWrong, text) => [...list].filter(isWrong).map((e) => e.textContent + ' ' + text);
  return [
    ...(document.documentElement.scrollWidth > innerWidth ? ['the page scrolls sideways'] : []),
    ...(names.length < 12 ? [names.length + ' labels have the unique end of their name'] : []),
    ...each(document.querySelectorAll('td.evidence, .results li > :first-child'),
      (e) => box(e).width < 200, 'is too narrow'),
    ...each(labels, (e) => box(e).left < graph.left || box(e).right > graph.right, 'is cut off'),
    ...each(labels, (e) => box(e).height < 12, 'is too small'),
    ...each(labels, (e) => labels.some((other) => other !== e && overlap(box(e), box(other))), 'overlaps'),
  ].join('\n');
})()`

// otherOverlays draws twelve members with each usual number of peers, and with failures in each place. It returns what
// is wrong with the first unreadable graph.
const otherOverlays = `(() => {
  for (let peers = 2; peers <= 7; peers++) {
    for (let failed = 1; failed < 12; failed++) {
      const member = new Map(Array.from({ length: 12 }, (_, i) => [String(i), { member: {
        node_id: String(i), name: 'checkout-service-7d9f8b6c54-x' + (10 + i) + 'kq', zone: 'eu-' + i % 3,
        status: i === failed ? 'down' : 'alive', draining: i === 11 - failed,
        self: i === 0, linked: i > 0 && i <= peers,
      } }]));
      window.updateGraph({ member, stats: new Map() });
      const wrong = ` + unreadable + `;
      if (wrong) {
        return peers + ' peers, member ' + failed + ' is down: ' + wrong;
      }
    }
  }
  return '';
})()`

func TestThePageIsReadableWithLongNames(t *testing.T) {
	names := map[string]string{}
	zones := map[string]string{}
	for i := 1; i <= 12; i++ {
		node := fmt.Sprintf("node-%d", i)
		names[node] = fmt.Sprintf("checkout-service-7d9f8b6c54-x%02dkq", i)
		zones[node] = fmt.Sprintf("northamerica-northeast1-%c", 'a'+i%3)
	}
	w, b := visitCluster(t, localcluster.Options{Nodes: 12, Change: func(node string, s *localcluster.Settings) {
		s.Name, s.ExtraYAML = names[node], "zone: "+zones[node]+"\n"
	}})
	b.shows("#members-count", "12 alive")
	mustRun(t, w, w.Node(1), "ping")
	w.Node(4).Kill()
	b.shows("#problems", "x04kq is down")
	mustRun(t, w, w.Node(7), "drain")
	multicall(t, w, localcluster.EchoMethod)
	b.press(".call", localcluster.EchoMethod)
	b.picture("names")

	b.importGraph()
	for _, width := range widths {
		b.resize(width)
		if wrong := b.eval(unreadable + " || " + otherOverlays); wrong != "" {
			t.Errorf("at %d px:\n%s", width, wrong)
		}
	}
}

// resize changes the window's width, and waits until the page has been drawn again.
func (b *tab) resize(width int64) {
	b.t.Helper()
	b.setViewport(width, 900)
	b.eval(`window.drawn = false, requestAnimationFrame(() => requestAnimationFrame(() => { window.drawn = true; }))`)
	b.wait(`window.drawn`)
}

func TestTheColumnsOfTopicsAreReadableAtEachWidth(t *testing.T) {
	_, url := servePage(t, &crowd{size: 5})
	b := visit(t, url)
	b.shows("#topics table", "cart-1, cart-2")

	// The layout changes at 800 and 1024 px.
	for _, width := range []int64{360, 800, 801, 830, 860, 1024, 1025, 1280} {
		b.resize(width)

		const narrowest = `Math.min(...[...document.querySelectorAll('#topics td:not(.number)')].map((e) => e.clientWidth))`
		if b.eval(narrowest+" >= 150 && document.documentElement.scrollWidth <= innerWidth") != "true" {
			t.Errorf("at %d px, a column has %s px, or the page scrolls sideways", width, b.eval(narrowest))
		}
	}
}
