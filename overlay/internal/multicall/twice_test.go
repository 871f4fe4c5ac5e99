package multicall

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// repeater is a node that receives each call several times: as CALL or ASK, late, and also after the call has finished, was
// canceled, or was removed from the table.
type repeater struct {
	*single
	rt      *rapid.T
	seqs    map[sequenceKey]*once.Sequence // of the callers
	open    []copied                       // calls that their callers have not finished
	copies  []copied                       // all messages; each may arrive again
	running []protocol.CallID
	runs    map[protocol.CallID]int
	never   map[protocol.CallID]bool // this node reported: not executed
	refused map[protocol.CallID]bool // its application reported that it did not run the call
}

// sequenceKey is a caller, and whether the calls are for one node.
type sequenceKey struct {
	caller peer.ID
	direct bool
}

type copied struct {
	m    protocol.Call
	sent time.Time
}

// TestNoCallRunsTwice: no node runs a call twice (M4). A call that was rejected does not run later (M3).
func TestNoCallRunsTwice(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := &repeater{
			single: newSingle(t, 4, func(c *Config) {
				c.Receiver.OpenMax, c.Receiver.CallsMax, c.Receiver.CallersMax = rapid.IntRange(1, 3).Draw(rt, "open"), rapid.IntRange(2, 5).Draw(rt, "calls"), rapid.IntRange(2, 5).Draw(rt, "windows")
				c.Receiver.KeptBytes = 40
			}), rt: rt, seqs: map[sequenceKey]*once.Sequence{},
			runs: map[protocol.CallID]int{}, never: map[protocol.CallID]bool{}, refused: map[protocol.CallID]bool{},
		}
		m.linked(1, 2, 3)
		rt.Repeat(map[string]func(*rapid.T){
			"call": m.begin, "again": m.again, "again directly": m.directly, "finish": m.finish, "reply": m.reply, "cancel": m.cancel,
			"wait": m.wait, "": func(*rapid.T) { m.holds() },
		})
	})
}

// begin starts a call of a random caller. The first message may be lost.
func (m *repeater) begin(*rapid.T) {
	i := rapid.IntRange(1, 3).Draw(m.rt, "caller")
	key := sequenceKey{nodeID(i), rapid.Bool().Draw(m.rt, "direct")}
	if m.seqs[key] == nil {
		m.seqs[key] = &once.Sequence{}
	}
	call := m.call(i, m.seqs[key].Next(), func(c *protocol.Call) {
		c.Oldest, c.Remaining = m.seqs[key].Oldest(), rapid.SampledFrom([]time.Duration{time.Millisecond, time.Second, 10 * time.Second, 5 * time.Minute}).Draw(m.rt, "budget")
		if key.direct {
			c.ID.Target = nodeID(0)
		}
	})
	c := copied{call, m.now}
	m.open, m.copies = append(m.open, c), append(m.copies, c)
	if rapid.IntRange(0, 3).Draw(m.rt, "lost") > 0 {
		m.comes(c, key.direct)
	}
}

// underWay is how long a message can be on its way.
const underWay = time.Minute

// comes receives a message that was sent earlier.
func (m *repeater) comes(c copied, direct bool) {
	if m.now.Sub(c.sent) >= underWay {
		m.rt.Skip("too old to be under way")
	}
	on := rapid.IntRange(1, 3).Draw(m.rt, "link")
	if direct {
		m.on(m.pooled(on), on, protocol.Ask{Call: c.m})
		return
	}
	c.m.Round = uint8(rapid.IntRange(0, 1).Draw(m.rt, "round"))
	m.from(on, c.m)
}

func (m *repeater) copy() copied {
	if len(m.copies) == 0 {
		m.rt.Skip("none")
	}
	return rapid.SampledFrom(m.copies).Draw(m.rt, "copy")
}

func (m *repeater) again(*rapid.T) {
	c := m.copy()
	m.comes(c, !c.m.ID.Target.IsZero())
}

// directly receives a new ASK for a call that is open at its caller.
func (m *repeater) directly(*rapid.T) {
	if len(m.open) == 0 {
		m.rt.Skip("none")
	}
	c := rapid.SampledFrom(m.open).Draw(m.rt, "open")
	if age := m.now.Sub(c.sent); age < c.m.Remaining {
		m.comes(copied{m.calls.links.Delayed(m.now, c.m, age), m.now}, true)
	}
}

// finish ends a call at its caller. Later calls contain this information.
func (m *repeater) finish(*rapid.T) {
	if len(m.open) == 0 {
		m.rt.Skip("none")
	}
	i := rapid.IntRange(0, len(m.open)-1).Draw(m.rt, "which")
	id := m.open[i].m.ID
	m.seqs[sequenceKey{id.Caller, !id.Target.IsZero()}].Close(id.Seq)
	m.open = slices.Delete(m.open, i, i+1)
}

func (m *repeater) reply(*rapid.T) {
	if len(m.running) == 0 {
		m.rt.Skip("none")
	}
	i := rapid.IntRange(0, len(m.running)-1).Draw(m.rt, "which")
	id := m.running[i]
	m.running = slices.Delete(m.running, i, i+1)
	r := reply("a kept reply of some bytes")
	if rapid.IntRange(0, 2).Draw(m.rt, "refuses") == 0 {
		r = protocol.Result{Outcome: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived}
		m.refused[id] = true
	}
	m.result(id, r)
}

func (m *repeater) cancel(*rapid.T) { m.from(1, protocol.Cancel{ID: m.copy().m.ID}) }

// wait lets time pass, sometimes enough to drop idle windows.
func (m *repeater) wait(*rapid.T) {
	m.pass(rapid.SampledFrom([]time.Duration{time.Millisecond, 500 * time.Millisecond, 5 * time.Second, 40 * time.Second, 2 * underWay}).Draw(m.rt, "for"))
}

// holds checks the outputs of the node.
func (m *repeater) holds() {
	out := m.out
	m.out = nil
	said := func(id protocol.CallID, results ...protocol.NodeResult) {
		for _, r := range results {
			if r.Node == nodeID(0) && r.Result.Executed == protocol.ExecutedNo {
				m.never[id] = true
			}
		}
	}
	for _, o := range out {
		switch o := o.(type) {
		case protocol.Dispatch:
			m.runs[o.ID]++
			m.running = append(m.running, o.ID)
		case protocol.Send:
			switch msg := o.Msg.(type) {
			case protocol.Answer:
				if msg.Result != nil {
					said(msg.ID, *msg.Result)
				}
			case protocol.Echo:
				said(msg.ID, msg.Results...)
			}
		case protocol.SendTo:
			if msg, ok := o.Msg.(protocol.OrphanResults); ok {
				said(msg.Echo.ID, msg.Echo.Results...)
			}
		}
	}
	for id := range maps.Keys(m.runs) {
		if m.runs[id] > 1 {
			m.rt.Fatalf("M4: call %d of n%d ran %d times", id.Seq, indexOf(id.Caller), m.runs[id])
		}
		if m.never[id] && !m.refused[id] {
			m.rt.Fatalf("M3: call %d of n%d ran, and this node said that it did not and will not", id.Seq, indexOf(id.Caller))
		}
	}
}
