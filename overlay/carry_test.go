package overlay

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// carries asks mayCarry for some amounts within one step.
func (n *node) carries(parent protocol.LinkID, amounts ...int) []bool {
	answers := make(chan []bool)
	n.fake.mu.Lock()
	n.fake.answer = func(in protocol.Input) []protocol.Output {
		if _, isAsked := in.(protocol.CancelCall); isAsked {
			var list []bool
			for _, bytes := range amounts {
				list = append(list, n.mayCarry(parent, bytes))
			}
			answers <- list
		}
		return nil
	}
	n.fake.mu.Unlock()
	n.Submit(protocol.CancelCall{})
	return <-answers
}

func TestOptionalRepliesNeedRoomInTheQueueAndInTheBudget(t *testing.T) {
	budget := memory.New(64 << 20)
	relay := newNode(t, "relay", func(c *Config) { c.Memory = budget })
	up, _ := relay.linkTo(newNode(t, "parent"))
	half := relay.cfg.Limits.Link.EchoQueue / carryShare / 2
	expect := func(when string, got []bool, want ...bool) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s, the answers are %v, want %v", when, got, want)
		}
	}
	expect("in one step", relay.carries(up.Link, half, half, 1), true, true, false)
	expect("in the next step", relay.carries(up.Link, half), true)
	expect("without the link", relay.carries(up.Link+1, 1), false)
	budget.Add(32 << 20)
	expect("with half of the budget in use", relay.carries(up.Link, 1), false)
}
