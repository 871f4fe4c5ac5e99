package plumtree

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Each node sends as fast as a window allows. So broadcasts wait in queues for longer than T1, and announcements overtake them.
func TestEachNodeReceivesOneCopyUnderLoad(t *testing.T) {
	for _, load := range []struct {
		name                  string
		senders, window, size int
		count                 uint32
		rate                  int
	}{
		{"single messages of all nodes", 10, 1, 32, 0, 0},
		{"batches of all nodes", 10, 8, 3000, 8, 12 << 20},
		{"large messages", 1, 3, 1 << 20, 0, 100 << 20},
		{"large messages on a slow network", 1, 1, 1 << 20, 0, 12 << 20},
	} {
		for seed := range quick.Seeds(4) {
			c := newCluster(t, seed, 10, Default())
			c.rate = load.rate
			c.regular(5)
			c.run(2 * time.Second)
			const warmUp, rounds = 8, 8
			for round := range warmUp + rounds {
				if round == warmUp {
					c.payload = 0
				}
				var ids []protocol.MsgID
				for i := range load.senders * load.window {
					ids = append(ids, c.publishBatch(i%load.senders, topic, load.count, load.size)...)
				}
				c.run(2 * time.Second)
				c.expectDelivered(ids...)
			}
			c.expectNoGaps()
			copies := float64(c.payload) / float64(rounds*load.senders*load.window)
			if t.Logf("%s, seed %d: %.2f copies", load.name, seed, copies); copies > 9.5 {
				t.Errorf("%s, seed %d: a broadcast was sent %.1f times to 9 nodes", load.name, seed, copies)
			}
		}
	}
}

func TestTheFirstLargeBroadcastDoesNotCrossEveryLink(t *testing.T) {
	c := newCluster(t, 1, 10, Default())
	c.rate = 200 << 20
	c.regular(5)
	c.run(2 * time.Second)
	ids := c.publishBatch(0, topic, 0, 1<<20)
	c.run(2 * time.Second)
	if c.expectDelivered(ids...); c.payload != 9 {
		t.Errorf("it was sent %d times to 9 nodes", c.payload)
	}
}

func TestASteadyPublisherCausesFewerAnnouncementsThanCopies(t *testing.T) {
	c := newCluster(t, 1, 10, Default())
	c.regular(5)
	c.run(2 * time.Second)
	for i := range 80 {
		if i == 40 {
			c.payload, c.control = 0, 0
		}
		c.publish(0, topic)
		c.run(50 * time.Millisecond)
	}
	if c.control >= c.payload {
		t.Errorf("%d control messages for %d copies", c.control, c.payload)
	}
}

// A link of the tree breaks while a node publishes 20 messages per second. None is later than an announcement, T1 and a few hops.
func TestABrokenLinkDelaysNoBroadcastForLong(t *testing.T) {
	for seed := range quick.Seeds(20) {
		c := newCluster(t, seed, 10, Default())
		c.regular(5)
		c.run(2 * time.Second)
		for i := range 50 {
			id, sent := c.publish(0, topic), c.now
			if i == 30 {
				c.breakLink(c.nodes[1+seed%9].tree.routes[id.Origin].parent)
			}
			c.run(50 * time.Millisecond)
			defer func() {
				for j, n := range c.nodes {
					if d, ok := n.got[id]; !ok || d.at.Sub(sent) > 85*time.Millisecond {
						t.Errorf("seed %d: node %d delivered broadcast %d after %v", seed, j, i, d.at.Sub(sent))
					}
				}
			}()
		}
	}
}
