package overlaytest

import (
	"testing"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// TestIncompleteMessagesNeedLimitedMemory opens connections, and sends on each one only a part of a large message. The node
// reads them only while it has memory for them, and disconnects them when others need it.
func TestIncompleteMessagesNeedLimitedMemory(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.memory = memory.New(64 << 20) // of which a quarter is for incomplete messages, and a reserve of a quarter of that
	attacked := c.start("attacked", c.nodes[0].Addr().String())
	c.unharmed()
	var part []byte
	for rest := make([]byte, 6<<20); len(rest) > 0; {
		part, rest = wire.AppendPart(part, 1, rest, false)
	}
	for range 20 {
		p, err := Dial(attacked.Addr().String(), c.identity("mallory"), protocol.LinkPool)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		go func() { _, _ = p.conn.Write(part) }() // it blocks until the node reads it, or the connection ends
	}
	const limit = 16<<20 + 4<<20 + 1<<20 // the rest is for other messages
	most := int64(0)
	c.await("a connection is closed", func() bool {
		most = max(most, c.memory.Used())
		return c.log.count("node=attacked", "link closed: a large message did not arrive in time") > 0
	})
	if most > limit {
		t.Errorf("incomplete messages used %d bytes, want at most %d", most, limit)
	}
	c.unharmed()
}
