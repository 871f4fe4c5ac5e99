package core

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestALeavingNodeRejectsNewCallsWhenItsHandlersHaveFinished(t *testing.T) {
	now := time.Unix(1000, 0)
	c := New(Default(), protocol.Entry{ID: peer.ID{1}, Name: "a", Addrs: []string{"127.0.0.1:1"}}, rand.New(rand.NewPCG(1, 1)), now)
	rejected := func() (n int) {
		inputs := []protocol.Input{protocol.StartCall{Ref: 1, Budget: time.Second}, protocol.Publish{Ref: 2, Body: protocol.CastBody{Method: "news"}}}
		for _, in := range inputs {
			for _, o := range c.Step(now, in) {
				switch o := o.(type) {
				case protocol.CallRefused:
					n++
				case protocol.Published:
					if o.Err != "" {
						n++
					}
				}
			}
		}
		return n
	}
	c.running = 1 // a handler that may have to call other nodes
	c.Step(now, protocol.Leave{})
	if n := rejected(); n != 0 {
		t.Errorf("while a handler runs, %d of 2 were rejected", n)
	}
	c.running = 0
	now = now.Add(time.Minute)
	c.Step(now, protocol.Wake{})
	if n := rejected(); n != 2 {
		t.Errorf("after the last handler has finished, %d of 2 were rejected", n)
	}
}

func TestALeavingNodeWaitsForItsWorkWithinTheDrainTime(t *testing.T) {
	handle := func(s *story) { s.running++ }
	call := func(s *story) {
		s.give(protocol.StartCall{Ref: 1, Budget: time.Minute, Select: protocol.Selector{NotSelf: true}})
	}
	drain := Default().Drain
	for name, c := range map[string]struct {
		work          func(*story)
		waited, waits time.Duration
	}{
		"a handler":                {handle, 0, drain},
		"an open call":             {call, 0, drain},
		"the rest of the time":     {handle, time.Second, drain - time.Second},
		"a second for its entries": {handle, drain, finishMin},
	} {
		s := newStory(t)
		c.work(s)
		s.give(protocol.Leave{Waited: c.waited})
		s.pass(c.waits - time.Millisecond)
		s.give(protocol.Leave{}) // a second signal changes nothing
		s.expect("the node waits for "+name, !s.Self().Left)
		s.pass(time.Millisecond)
		s.expect("then it leaves", s.Self().Left)
	}
}

// No peer confirms that it has the news.
func TestALeavingNodeRepeatsItsHandOverForThreeSeconds(t *testing.T) {
	s := newStory(t)
	s.give(protocol.Leave{})
	s.pass(leaveWait - time.Millisecond)
	s.expect("each peer gets the entry and the farewell", count[protocol.Gossip](s) == 2*5)
	s.pass(handOverMax - leaveWait)
	s.expect("the node keeps its links, and asks again", count[protocol.Bye](s) == 0 && count[protocol.SyncHashes](s) > 5)
	s.pass(leaveWait)
	s.expect("it gives its peers time to read its Bye", count[protocol.Bye](s) == 5 && count[protocol.Gone](s) == 0)
	s.pass(time.Millisecond)
	s.expect("it is gone", count[protocol.Gone](s) == 1)
}

func TestALeavingNodeNeitherProbesNorJoins(t *testing.T) {
	s := newLoneStory(t)
	s.running++
	s.give(protocol.Leave{})
	s.give(protocol.Searched{Done: true, Recalled: contactsOf(1)})
	s.give(protocol.Probe{Contacts: contactsOf(2)})
	s.expect("nothing happens", count[protocol.Dial](s)+count[protocol.StateSynced](s) == 0)
}

func TestALeavingNodeWaitsToHandOverASharedEntry(t *testing.T) {
	s := newStory(t)
	s.give(protocol.WriteShared{Key: "b/k", Op: protocol.SharedAdd})
	s.give(protocol.Leave{})
	s.expect("the node waits for a peer to confirm the entry", !s.Self().Left)
	s.give(protocol.Publish{Body: protocol.CastBody{Method: "t"}})
	s.expect("a broadcast is only refused", count[protocol.Published](s) == 1 && count[protocol.Deliver](s) == 0)
}

func TestALoneNodeLeavesWithoutAHandOver(t *testing.T) {
	s := newLoneStory(t)
	s.give(protocol.Leave{})
	s.pass(2 * leaveWait)
	s.expect("it is gone", count[protocol.Gone](s) == 1)
}
