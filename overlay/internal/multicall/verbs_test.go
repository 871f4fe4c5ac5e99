package multicall

import (
	"container/heap"
	"fmt"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// call starts a call of a node and returns its reference.
func (w *world) ask(i int, sel protocol.Selector, payload []byte, budget time.Duration) uint64 {
	return w.askFor(i, protocol.StartCall{Select: sel, Budget: budget, Request: protocol.Request{Payload: payload}})
}

func (w *world) askFor(i int, in protocol.StartCall) uint64 {
	n := w.nodes[i]
	in.Ref = uint64(len(n.deadline) + 1)
	n.deadline[in.Ref] = w.now.Add(in.Budget)
	in.Request.Mode, in.Request.Method = protocol.ModeCall, "m"
	in.Request.Meta = []protocol.Tag{{Key: "name", Value: n.name(in.Ref)}}
	n.step(func(out *protocol.Out) {
		n.deadline[in.Ref] = w.now.Add(in.Budget)
		n.calls.Start(w.now, in, out)
	})
	return in.Ref
}

// name returns the name of a call, which its request contains.
func (n *node) name(ref uint64) string { return fmt.Sprintf("call %d of %s", ref, n.entry.Name) }

// run lets time pass.
func (w *world) run(d time.Duration) {
	end := w.now.Add(d)
	for len(w.events) > 0 && !w.events[0].at.After(end) {
		e := heap.Pop(&w.events).(event)
		if e.at.After(w.now) {
			w.now = e.at
		}
		e.do()
	}
	w.now = end
}

// settled checks that a call has ended in time, with one correct verdict for each target, and returns the verdicts.
func (w *world) settled(i int, ref uint64) map[peer.ID]protocol.CallVerdict {
	w.t.Helper()
	n := w.nodes[i]
	switch {
	case n.dead || n.refused[ref]:
		return nil
	case n.done[ref].IsZero():
		w.fail("%s never ended", n.name(ref))
	case n.done[ref].Sub(n.deadline[ref]) > 5*time.Millisecond && !n.stalled:
		w.fail("%s ended %v after its budget", n.name(ref), n.done[ref].Sub(n.deadline[ref]))
	}
	for _, id := range n.targets[ref] {
		v, ok := n.verdicts[ref][id]
		ran := w.node(id).runs[n.name(ref)]
		switch {
		case !ok:
			w.fail("no verdict for %v", id.Short())
		case ran > 0 && v.Executed == protocol.ExecutedNo:
			w.fail("%v ran, and the verdict %v says it did not: %s", id.Short(), v.Verdict, v.Reason)
		case ran == 0 && v.Executed == protocol.ExecutedYes:
			w.fail("%v never ran, and the verdict %v says it did", id.Short(), v.Verdict)
		case v.Verdict == protocol.Replied && int(v.Result.Size) != len(v.Result.Payload):
			w.fail("%v replied with %d of %d bytes", id.Short(), len(v.Result.Payload), v.Result.Size)
		}
	}
	if len(n.verdicts[ref]) != len(n.targets[ref]) {
		w.fail("%d verdicts for %d targets", len(n.verdicts[ref]), len(n.targets[ref]))
	}
	w.report()
	return n.verdicts[ref]
}

// wantNothingLeft checks that a minute later no node holds anything of a call.
func (w *world) wantNothingLeft() {
	w.t.Helper()
	w.run(time.Minute)
	for i, x := range w.nodes {
		if x.dead {
			continue
		}
		for what, k := range x.calls.holds() {
			if k != 0 {
				w.fail("node %d still holds %d %s", i, k, what)
			}
		}
	}
	w.report()
}

func (w *world) report() {
	w.t.Helper()
	for _, e := range w.errs {
		w.t.Error(e)
	}
	w.errs = nil
}

// count returns how many targets have each verdict.
func count(vs map[peer.ID]protocol.CallVerdict) map[protocol.Verdict]int {
	n := map[protocol.Verdict]int{}
	for _, v := range vs {
		n[v.Verdict]++
	}
	return n
}

// connectRandomly connects the nodes to a random graph with about k links for each node.
func (w *world) connectRandomly(k int) int {
	n := len(w.nodes)
	have := map[[2]int]bool{}
	edges := 0
	add := func(i, j int) {
		if i > j {
			i, j = j, i
		}
		if i != j && !have[[2]int{i, j}] {
			have[[2]int{i, j}] = true
			w.link(i, j)
			edges++
		}
	}
	order := w.rng.Perm(n)
	for i := range n {
		add(order[i], order[(i+1)%n])
	}
	for range n * (k - 2) / 2 {
		add(w.rng.IntN(n), w.rng.IntN(n))
	}
	return edges
}

func (w *world) connectAll() {
	for i := range w.nodes {
		for j := range i {
			w.link(i, j)
		}
	}
}

// crash ends a node and its connections.
func (w *world) crash(i int) {
	w.nodes[i].dead = true
	for _, id := range w.linksOf(i) {
		w.cut(id)
	}
}

// resume continues a paused node, which then receives all that has waited.
func (w *world) resume(i int) {
	n := w.nodes[i]
	n.paused = false
	n.stalled = true
	for _, do := range n.queue {
		do()
	}
	n.queue = nil
}

// setStatus makes a node down, or left, in the member lists of all others.
func (w *world) setStatus(i int, status protocol.Status) {
	kind := protocol.ChangeDown
	if status == protocol.StatusLeft {
		kind = protocol.ChangeLeft
	}
	for _, x := range w.nodes {
		if x != w.nodes[i] {
			x.know(kind, &protocol.Member{Entry: w.nodes[i].entry, Status: status, Since: w.now, Why: "certified"})
		}
	}
}

// refute makes a node alive again in all member lists.
func (w *world) refute(i int) {
	e := *w.nodes[i].entry
	e.Incarnation++
	w.nodes[i].entry = &e
	for _, x := range w.nodes {
		x.know(protocol.ChangeUp, &protocol.Member{Entry: &e, Status: protocol.StatusAlive, Since: w.now})
	}
}
