package plumtree

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// slow delays each message by up to 400 ms, as if all nodes were short of CPU time.
func (c *cluster) slow() {
	c.latency = func() time.Duration { return time.Duration(c.rng.Int64N(int64(400 * time.Millisecond))) }
}

// No round trip was measured before, so requests are sent too early, and the asked peers often miss the broadcasts too.
func TestSlowNodesReceiveABurst(t *testing.T) {
	c := newCluster(t, 1, 64, Default())
	c.regular(5)
	c.run(2 * time.Second)
	c.slow()
	var ids []protocol.MsgID
	burst := int(quick.Seeds(2000))
	for range burst {
		ids = append(ids, c.publish(0, topic))
		c.run(50 * time.Microsecond)
	}
	c.run(15 * time.Second)
	c.expectNoGaps()
	c.expectDelivered(ids...)
	c.checkWindows()
	t.Logf("redundancy %.2f, %d control messages per broadcast", float64(c.payload)/float64(burst)/63-1, c.control/burst)
}

// The senders are unknown before. If a node took a later broadcast for the first one, it would report no gap. The rate limit of
// requested broadcasts is reached at once.
func TestSlowNodesReceiveTheFirstBroadcasts(t *testing.T) {
	for seed := range quick.Seeds(5) {
		cfg := Default()
		cfg.GraftBytes, cfg.GraftBurst = 4<<10, 4<<10
		c := newCluster(t, seed, 24, cfg)
		c.regular(4)
		c.run(2 * time.Second)
		c.slow()
		var ids []protocol.MsgID
		for i := range 60 {
			ids = append(ids, c.publish(i%6, topic))
			c.run(time.Duration(c.rng.Int64N(int64(30 * time.Millisecond))))
		}
		c.run(15 * time.Second)
		c.expectNoGaps()
		c.expectDelivered(ids...)
		c.checkWindows()
	}
}

// Links are sometimes delayed, so there are always missing broadcasts. A peer that has sent later broadcasts can miss earlier
// ones.
func TestAllBroadcastsArriveOverDelayedLinks(t *testing.T) {
	for seed := range quick.Seeds(4) {
		c := newCluster(t, seed, 32, Default())
		c.regular(5)
		c.run(2 * time.Second)
		c.latency = func() time.Duration {
			if c.rng.IntN(20) > 0 {
				return time.Millisecond
			}
			return time.Duration(c.rng.IntN(800)) * time.Millisecond
		}
		var ids []protocol.MsgID
		for range 300 {
			ids = append(ids, c.publish(0, topic))
			c.run(7 * time.Millisecond)
		}
		c.run(15 * time.Second)
		c.expectNoGaps()
		c.expectDelivered(ids...)
	}
}
