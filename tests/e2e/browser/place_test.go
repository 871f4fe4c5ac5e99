package browser

import (
	"fmt"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// selectText selects the first occurrence of a text in an element, as a user would with the mouse.
func (b *tab) selectText(selector, text string) {
	b.t.Helper()
	b.shows(selector, text)
	b.eval(fmt.Sprintf(`((root, text) => {
		const nodes = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
		while (nodes.nextNode() && !nodes.currentNode.data.includes(text));
		const start = nodes.currentNode.data.indexOf(text);
		getSelection().setBaseAndExtent(nodes.currentNode, start, nodes.currentNode, start + text.length);
	})(document.querySelector(%q), %q)`, selector, text))
}

// wantSelected waits until the text of an element has changed, and expects that a text is still selected.
func (b *tab) wantSelected(text, afterChangeOf string) {
	b.t.Helper()
	now := fmt.Sprintf("document.querySelector(%q).innerText", afterChangeOf)
	b.eval("window.before = " + now)
	b.wait(now + " !== window.before")
	if got := b.eval("getSelection()"); got != text {
		b.t.Errorf("after a change of %s, the selection is %q, want %q", afterChangeOf, got, text)
	}
}

func TestAnOpenRowKeepsTheFocusAndTheSelectionWhileItsMemberRestarts(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	w.Meet(w.Node(1), w.Node(3))
	b.press("#members tbody button", "node-3")
	b.eval(`window.opened = document.activeElement`)
	const nodeID = `document.querySelector('#members dd:nth-of-type(2)')?.innerText`
	oldID := b.eval(nodeID)
	b.selectText("#members dl", "Node ID")

	w.Node(3).Kill()
	b.shows("#members tbody:has(dl) .down", "down") // the row is now the first
	if err := w.Restart(t.Context(), w.Node(3)); err != nil {
		t.Fatal(err)
	}

	b.shows("#members-count", "3 alive")
	b.shows("#members tbody:has(dl) .alive", "alive")
	if b.eval(nodeID) == oldID || b.eval(`document.activeElement === window.opened`) != "true" {
		t.Errorf("the row has lost the focus, or still shows the old member %s", oldID)
	}
	if got := b.eval("getSelection()"); got != "Node ID" {
		t.Errorf("the selection is %q", got)
	}
}

func TestSelectedTextSurvivesARefresh(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 2, Faults: true})
	b.press("#members tbody button", "node-2")
	b.selectText("#members dl", w.Node(2).Address())
	w.Serve(w.Node(2), "new.method", fail)
	b.shows("#members dl", "new.method")
	if got := b.eval("getSelection()"); got != w.Node(2).Address() {
		t.Errorf("after a change of the member, the selection is %q, want its address", got)
	}

	// The rest of this text counts down.
	mustRun(t, w, w.Node(1), "fault", "delay", "node-2", "1ms", "--for", "1h")
	b.selectText("#fault-list", "node-2")
	b.wantSelected("node-2", "#fault-list")

	// Each retry changes the row and its details.
	mustRun(t, w, w.Node(2), "drain")
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.Run("multicall", localcluster.EchoMethod, "--retry", "if-not-executed", "--timeout", "5m",
			"--socket", w.Node(1).Socket())
	}()
	b.press(".call", "retries")
	b.selectText(".results ul", "node-2")
	b.wantSelected("node-2", ".outcome")
	mustRun(t, w, w.Node(2), "drain", "--undo")
	<-done
}
