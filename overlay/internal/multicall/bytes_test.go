package multicall

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestOnlyRequestsThatHaveArrivedNeedMemory: a caller announces many large requests and sends none. Other calls run. Then the
// payloads arrive, and the node rejects those for which it has no memory.
func TestOnlyRequestsThatHaveArrivedNeedMemory(t *testing.T) {
	const size = 10 << 10
	s := newSingle(t, 5, func(c *Config) { c.Receiver.OpenBytes = 4 * size })
	s.linked(1, 2)
	large := func(m *protocol.Call) { m.Size = size }
	for seq := range uint64(20) {
		s.from(1, s.call(1, seq+1, large))
	}
	s.did()
	s.from(2, s.call(3, 1, func(m *protocol.Call) { m.Request.Payload = make([]byte, 100) }))
	if got := s.did(); !strings.HasSuffix(got, " Dispatch") {
		t.Fatalf("20 announced requests keep another call from running: %s", got)
	}
	body := func(caller int, seq uint64) protocol.CallBody {
		return protocol.CallBody{ID: s.call(caller, seq).ID, Payload: make([]byte, size)}
	}
	runs := func() int {
		defer s.did()
		return len(outputs[protocol.Dispatch](s))
	}
	for seq := range uint64(20) {
		s.from(1, body(1, seq+1))
	}
	if n := runs(); n != 3 {
		t.Errorf("%d calls of one caller run, want 3: it can use three quarters of the memory", n)
	}
	s.from(2, s.call(4, 1, func(m *protocol.Call) { m.Size = size / 2 }))
	s.from(2, protocol.CallBody{ID: s.call(4, 1).ID, Payload: make([]byte, size/2)})
	if n := runs(); n != 1 {
		t.Error("there is no memory left for another caller")
	}
	if held := s.calls.Stats().Receiver.OpenBytes; held != 3*size+size/2+100 {
		t.Errorf("%d bytes are counted", held)
	}
}

// TestACallerCannotDiscardTheRepliesOfOthers: one caller causes many replies. Only its own ones are discarded.
func TestACallerCannotDiscardTheRepliesOfOthers(t *testing.T) {
	s := newSingle(t, 4, func(c *Config) { c.Receiver.KeptBytes = 10 })
	s.linked(1, 2)
	for seq, caller := range []int{2, 1, 1, 1} {
		ask := s.direct(caller, uint64(seq+1))
		s.from(caller, ask)
		s.result(ask.Call.ID, reply("four"))
	}
	s.did()
	for seq, want := range []protocol.Verdict{protocol.Replied, protocol.ResultLost, protocol.ResultLost, protocol.Replied} {
		caller := 1
		if seq == 0 {
			caller = 2
		}
		s.from(caller, s.direct(caller, uint64(seq+1)))
		if a := outputs[protocol.Answer](s); a[0].Result.Result.Outcome != want {
			t.Errorf("the reply to call %d is %v, want %v", seq+1, a[0].Result.Result.Outcome, want)
		}
		s.did()
	}
}
