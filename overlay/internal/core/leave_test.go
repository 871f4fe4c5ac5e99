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
