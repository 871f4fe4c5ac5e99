package multicall

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAForgottenCallHoldsNoMemory(t *testing.T) {
	now := time.Unix(1000, 0)
	m := newMesh(3, now)
	held := func() weak.Pointer[byte] {
		payload := make([]byte, 50_000)
		m.call(now.Add(time.Second), 1, protocol.Selector{}, payload)
		return weak.Make(&payload[0])
	}()
	for i, n := range m.nodes {
		later := now.Add(time.Hour)
		m.step(later, i, func(out *protocol.Out) { n.Wake(later, out) })
	}
	m.mail, m.outs = nil, protocol.Out{}
	runtime.GC()
	if held.Value() != nil {
		t.Error("the request or a reply is still in memory")
	}
	runtime.KeepAlive(m)
}
