package multicall

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Another node sends a result in the name of the caller's node. The caller ignores it, and does not fetch a reply from itself.
func TestAResultOfTheCallersNodeIsAcceptedOnlyFromItself(t *testing.T) {
	whole, without := reply("forged"), protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Size: large}
	ways := map[string]func(protocol.CallID, protocol.NodeResult) protocol.Message{
		"echo": func(id protocol.CallID, r protocol.NodeResult) protocol.Message {
			return protocol.Echo{ID: id, Round: 1, Results: []protocol.NodeResult{r}}
		},
		"orphan_results": func(id protocol.CallID, r protocol.NodeResult) protocol.Message {
			return protocol.OrphanResults{Echo: protocol.Echo{ID: id, Round: 1, Results: []protocol.NodeResult{r}}}
		},
		"answer": func(id protocol.CallID, r protocol.NodeResult) protocol.Message {
			return protocol.Answer{ID: id, Node: nodeID(0), Result: &r}
		},
		"status answer": func(id protocol.CallID, r protocol.NodeResult) protocol.Message {
			return protocol.StatusAnswer{ID: id, Node: nodeID(0), Stage: protocol.StageFinished, Result: &r}
		},
		"status answer in another's name": func(id protocol.CallID, r protocol.NodeResult) protocol.Message {
			r.Node = nodeID(1)
			return protocol.StatusAnswer{ID: id, Node: nodeID(0), Stage: protocol.StageFinished, Result: &r}
		},
	}
	for name, way := range ways {
		for _, r := range []protocol.Result{whole, without} {
			s := newSingle(t, 3)
			s.linked(1, 2)
			s.ask(protocol.StartCall{})
			id := outputs[protocol.Call](s)[0].ID
			s.did()
			s.from(1, way(id, protocol.NodeResult{Node: nodeID(0), Incarnation: 1, Result: r}))
			if !slices.Contains(outputs[protocol.Ignored](s), protocol.Ignored{Why: "forged_own_result", Peer: nodeID(1)}) {
				t.Errorf("%s: not ignored: %v", name, s.out)
			}
			if v, asks := outputs[protocol.CallVerdict](s), outputs[protocol.Ask](s); len(v)+len(asks) > 0 {
				t.Errorf("%s: it drew %v and asked %v", name, v, asks)
			}
			s.result(id, reply("own"))
			v := outputs[protocol.CallVerdict](s)
			if len(v) != 1 || v[0].Node != nodeID(0) || string(v[0].Result.Payload) != "own" {
				t.Errorf("%s: our own handler's word became %v", name, v)
			}
		}
	}
}

func TestTheProgressOfTheCallersNodeIsAcceptedOnlyFromItself(t *testing.T) {
	s := newSingle(t, 2)
	s.linked(1)
	s.ask(protocol.StartCall{})
	id := outputs[protocol.Call](s)[0].ID
	s.from(1, protocol.StatusAnswer{ID: id, Node: nodeID(0), Stage: protocol.StageFinished})
	s.pass(time.Minute)
	for _, v := range outputs[protocol.CallVerdict](s) {
		if v.Node == nodeID(0) && v.Stage != protocol.StageStarted {
			t.Errorf("it is told as %v", v)
		}
	}
}

func TestAResultBelongsToTheNodeOfTheMessage(t *testing.T) {
	s := newSingle(t, 3)
	s.linked(1, 2)
	s.ask(protocol.StartCall{})
	id := outputs[protocol.Call](s)[0].ID
	s.from(1, protocol.StatusAnswer{ID: id, Node: nodeID(1), Stage: protocol.StageFinished, Result: &protocol.NodeResult{Node: nodeID(2), Incarnation: 1, Result: reply("x")}})
	if v := outputs[protocol.CallVerdict](s); len(v) != 1 || v[0].Node != nodeID(1) {
		t.Errorf("it became %v", v)
	}
}
