package browser

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// .ci/run runs this test. It waits only for states that last, so the machine's speed does not matter.
func TestWithoutItsSidecarTheWholePageSaysSo(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	b.shows("#members-count", "3 alive")

	// The title follows the cluster while the tab is hidden. A headless browser never hides a tab by itself.
	b.eval(`Object.defineProperty(document, 'hidden', { value: true, configurable: true })`)
	w.Meet(w.Node(1), w.Node(3))
	w.Node(3).Kill()
	b.wait(`document.title.includes('problem') && document.querySelector('#problems').innerText.includes('is down')`)
	b.losesSidecar.Store(true)
	w.Node(1).Kill()
	b.wait(`performance.getEntriesByName(new URL('events', location)).length > 0`) // the last event has arrived
	b.wait(`document.title.startsWith('no connection')`)

	// Nothing that redraws the page brings the old state back.
	for _, action := range []func(){
		func() { b.eval(`delete document.hidden, document.dispatchEvent(new Event('visibilitychange'))`) },
		func() { b.typeInto("#filter", "node") },
	} {
		action()
		banner := b.eval(`document.title + '\n' + document.querySelector('#health').innerText`)
		saysSo := strings.HasPrefix(banner, "no connection") && strings.Contains(banner, "No connection to the sidecar")
		if !saysSo || strings.Contains(banner, "node-3") || strings.Contains(banner, "passed") {
			t.Errorf("title and banner must report the lost connection, and no old finding:\n%s", banner)
		}
		if opacity := b.eval(`getComputedStyle(document.querySelector('#members')).opacity`); opacity == "1" {
			t.Error("the members look current")
		}
	}
	b.picture("lost")
}
