package roll

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// rememberingX returns a node that has restarted, and whose file has the instance x.
func rememberingX(w *world) (n *node, x *protocol.Member) {
	n, x = w.start("a"), w.sidecar("x", "m")
	n.sees(x)
	return n.restart(), x
}

func TestAHealthyClusterSendsNoLines(t *testing.T) {
	w := newWorld(t)
	nodes := []*node{w.start("a"), w.start("b"), w.start("c")}
	lines := chain(nodes)
	nodes[1] = nodes[1].restart()

	if lines += chain(nodes); lines > 0 {
		t.Errorf("the nodes have sent %d lines", lines)
	}
}

func TestOneFileReachesAllNodes(t *testing.T) {
	w := newWorld(t)
	b, c := w.start("b"), w.start("c")
	chain([]*node{b, c})
	a, _ := rememberingX(w)

	chain([]*node{a, b, c})

	c.wantLeftOut("x", "two links away")
}

func TestANewNodeLearnsOfAMemberThatItWouldDoubt(t *testing.T) {
	w := newWorld(t)
	a, x := w.start("a"), w.crashed(w.sidecar("x", "m"))
	b := w.start("b")
	doubted := *x
	doubted.Doubtful = true
	b.sees(a.self, &doubted)

	for _, send := range a.Sends(a.sees(b.self, x), []peer.ID{b.self.Entry.ID}) {
		b.Receive(w.now, b.roster, send.Message)
	}

	b.wantLeftOut("x", "after the greeting")
}

func TestAnOldFileDoesNotBringBackAnEndedInstance(t *testing.T) {
	w := newWorld(t)
	a, x := rememberingX(w)
	b, c := w.start("b"), w.start("c")
	c.sees(w.ended(x))
	c = c.restart()

	chain([]*node{a, b, c})

	for _, n := range []*node{a, b, c} {
		n.wantLeftOut("", "after the exchange")
	}
}

func TestAnInstanceThatOneNodeForgetsEndsOnAll(t *testing.T) {
	w := newWorld(t)
	nodes := []*node{w.start("a"), w.start("b"), w.start("c")}
	x := w.crashed(w.sidecar("x", "m"))
	chain(nodes, x)

	nodes[0].Forget(w.now, nodes[0].roster, []string{"x"})
	chain(nodes, x)

	nodes[2].wantLeftOut("", "while its member list still has x")
}

func TestEndsOutliveTheNodesThatHaveSeenThem(t *testing.T) {
	w := newWorld(t)
	a, x := rememberingX(w)
	b := w.start("b")
	b.sees(w.ended(x))
	w.now = w.now.Add(time.Hour)
	c := w.start("c")
	chain([]*node{b, c})

	chain([]*node{a, c})

	a.wantLeftOut("", "after b has vanished")
}

func TestANeighborThatHasNotAnsweredGetsTheLinesAgain(t *testing.T) {
	w := newWorld(t)
	a, _ := rememberingX(w)
	b := w.start("b")
	s, neighbors := a.sees(b.self), []peer.ID{b.self.Entry.ID}
	lost := a.Sends(s, neighbors)[0].Message
	if again := a.Sends(s, neighbors); again != nil {
		t.Errorf("it sends %v again without a failure", again)
	}

	a.Failed(neighbors[0], lost)

	if again := a.Sends(s, neighbors); len(again) != 1 || again[0].Message.Lines[0].Name != "x" {
		t.Errorf("got %v, want the line of x", again)
	}
}

// The answer can have megabytes. On a slow link, further requests would keep each one from arriving in time.
func TestANodeAsksForTheEndsAgainOnlyAfterAFailure(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	w.now = w.now.Add(time.Hour)
	b := w.start("b")
	s, neighbors := b.sees(a.self), []peer.ID{a.self.Entry.ID}
	question := b.Sends(s, neighbors)[0].Message
	if again := b.Sends(s, neighbors); again != nil {
		t.Errorf("it sends %v while the answer is on its way", again)
	}

	b.Failed(neighbors[0], question)

	if again := b.Sends(s, neighbors); len(again) != 1 || !again[0].Message.WantsEnds {
		t.Errorf("got %v, want a request for the ends", again)
	}
}

func TestALineKeepsItsAgeBetweenNodesWhoseClocksDiffer(t *testing.T) {
	for _, ahead := range []time.Duration{-48 * time.Hour, 48 * time.Hour} {
		w := newWorld(t)
		x, there := w.sidecar("x", "m"), w.now.Add(ahead)
		line := lineOf(x, x, false)
		line.Began, line.Since = there.Add(-time.Hour), there.Add(-time.Minute)
		a := w.start("a")

		a.Receive(w.now, a.roster, Message{Lines: []Line{line}, At: there})

		got := a.Roll().Recalled[0]
		if w.now.Sub(got.StartedAt()) != time.Hour || w.now.Sub(got.Since) != time.Minute {
			t.Errorf("from a clock %v ahead, x has started at %v and is away since %v", ahead, got.StartedAt(), got.Since)
		}
	}
}
