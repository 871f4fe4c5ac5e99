package browser

import (
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// watchNode3 collects the texts with the word down that the page shows about a living node-3.
const watchNode3 = `(window.said = new Set(), new MutationObserver(() => {
  const row = [...document.querySelectorAll('#members tbody')].find((e) => e.innerText.includes('node-3'));
  if (row.querySelector('.alive')) {
    [row, ...document.querySelectorAll('#problems > li')].map((e) => e.innerText)
      .filter((text) => text.includes('node-3') && /\bdown\b/.test(text)).forEach((text) => window.said.add(text));
  }
}).observe(document.body, { subtree: true, childList: true, characterData: true }))`

func TestAMemberThatIsBackIsNotAlsoDown(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3, Faults: true})
	w.Meet(w.Node(1), w.Node(3))
	mustRun(t, w, w.Node(3), "fault", "cut", "*", "--for", "1h")
	b.shows("#problems", "node-3 is down")
	b.press("#members tbody button", "node-3")
	b.shows("#members dl", "no reply (down)") // from a poll

	b.eval(`document.querySelector('#health details').open = true`)
	if shape := b.eval(`getComputedStyle(document.querySelector('#checks .mark')).clipPath`); shape != "none" {
		t.Errorf("in a red banner, a passed check has the mark %s, want a dot", shape)
	}

	b.eval(watchNode3)
	mustRun(t, w, w.Node(3), "fault", "clear")
	b.shows("#headline", "The cluster is healthy: 3 members")
	if said := b.eval(`[...window.said].join('\n')`); said != "" {
		t.Errorf("while node-3 was alive, the page said:\n%s", said)
	}
}

func TestADrainedMemberIsMarkedAndFound(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	mustRun(t, w, w.Node(2), "drain")
	b.shows("#members-count", "1 draining, 2 alive")
	b.wait(`document.querySelectorAll('#graph .draining').length === 1`)

	b.typeInto("#filter", "drain")
	b.wait(`document.querySelectorAll('#members tbody').length === 1`)
	b.shows("#members tbody", "node-2")
	b.shows("#members tbody .draining", "draining")

	mustRun(t, w, w.Node(2), "drain", "--undo")
	b.shows("#no-members", "No member matches the filter")

	mustRun(t, w, w.Node(1), "drain")
	b.shows("#problems strong", "node-1: draining")
}

func TestTextCannotReverseWhatFollowsIt(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	mustRun(t, w, w.Node(1), "abcast", "--topic", "prices\u202e", "7")
	b.shows("#call-list", "prices<U+202E>")
}
