package figures

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// cluster is a simulated cluster in which discovery returns running nodes.
type cluster struct {
	*sim.World
	t   *testing.T
	rng *rand.Rand
}

// newCluster starts n nodes within 5 s. It returns the time from the first start until they are one cluster.
func newCluster(t *testing.T, n int, change func(*sim.Config)) (*cluster, time.Duration) {
	t.Helper()
	cfg := sim.LAN(7)
	if change != nil {
		change(&cfg)
	}
	c := &cluster{World: sim.New(cfg), t: t, rng: rand.New(rand.NewPCG(7, uint64(n)))}
	c.OnContactsWanted(func(node *sim.Node) { node.Contacts(c.contacts()...) })
	for i := range n {
		c.After(time.Duration(i)*5*time.Second/time.Duration(n), c.start)
	}
	c.Run(5 * time.Second)
	took := c.waitUntilSettled()
	return c, 5*time.Second + took
}

// newDeepCluster starts n nodes in the way that gives the deepest overlay. Discovery returns only the seeds.
func newDeepCluster(t *testing.T, n int) *cluster {
	t.Helper()
	c := &cluster{World: sim.New(sim.LAN(7)), t: t, rng: rand.New(rand.NewPCG(7, uint64(n)))}
	c.Grow(sim.Deepest, n)
	c.waitUntilSettled()
	return c
}

// start starts a node, and repeats discovery for it every 10 s.
func (c *cluster) start() {
	n := c.Start(c.contacts()...)
	var poll func()
	poll = func() {
		if n.Living() {
			n.Contacts(c.contacts()...)
			c.After(10*time.Second, poll)
		}
	}
	c.After(10*time.Second, poll)
}

// contacts returns the addresses of up to three running nodes.
func (c *cluster) contacts() []string {
	var addrs []string
	hosts := c.Hosts()
	for range 12 {
		if len(hosts) == 0 || len(addrs) == 3 {
			break
		}
		if h := hosts[c.rng.IntN(len(hosts))]; h.Node() != nil {
			addrs = append(addrs, h.Addr())
		}
	}
	return addrs
}

// mustBeValid fails the test if an invariant was violated.
func (c *cluster) mustBeValid() {
	c.t.Helper()
	if c.Failed() != "" {
		c.t.Fatal(c.Failed())
	}
}

// waitUntilSettled waits until the running nodes are one cluster, for at most three minutes. It returns the time that it took.
func (c *cluster) waitUntilSettled() time.Duration {
	c.t.Helper()
	took := time.Duration(0)
	for c.Settled() != "" && took < 3*time.Minute && c.Failed() == "" {
		c.Run(20 * time.Millisecond)
		took += 20 * time.Millisecond
	}
	c.mustBeValid()
	return took
}

// random returns a random running node.
func (c *cluster) random() *sim.Node {
	all := c.Running()
	return all[c.rng.IntN(len(all))]
}

// share returns random running nodes: the given percentage of all, and at least one.
func (c *cluster) share(percent int) []*sim.Node {
	all := c.Running()
	c.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:max(1, len(all)*percent/100)]
}

// broadcasts are the mean results of several broadcasts.
type broadcasts struct {
	payload, control float64 // messages per node
	hops             float64 // to the last node
	reached          float64 // percentage of the nodes
}

// redundancy returns the number of unnecessary copies per node (Plumtree, section 4.1).
func (b broadcasts) redundancy() float64 { return max(0, b.payload-1) }

// publish sends broadcasts and measures them. It also waits two seconds for the last one.
func (c *cluster) publish(count int, every time.Duration, by func() *sim.Node) broadcasts {
	var payload, control int
	for _, n := range c.Running() {
		n.Tap = func(m protocol.Message) {
			stream, isPayload := streamOf(m)
			switch {
			case stream == protocol.DirStream:
			case isPayload:
				payload++
			default:
				control++
			}
		}
	}
	first := c.Broadcasts()
	for range count {
		by().Publish("figures", 100)
		c.Run(every)
	}
	c.Run(2 * time.Second)
	running := c.Running()
	reached, hops := 0, 0
	for i := range count {
		n, h := c.Reached(first+i, running)
		reached, hops = reached+n, hops+h
	}
	receivers := float64(max(1, len(running)-1) * count)
	return broadcasts{
		payload: float64(payload) / receivers, control: float64(control) / receivers,
		hops: float64(hops) / float64(count), reached: 100 * float64(reached) / float64(len(running)*count),
	}
}

// streamOf returns the stream of a message for broadcasts. The stream of the directory stands for all other messages.
func streamOf(m protocol.Message) (stream uint8, isPayload bool) {
	switch m := m.(type) {
	case protocol.Gossip:
		return m.ID.Stream, true
	case protocol.IHave:
		return m.Stream, false
	case protocol.Graft:
		return m.Stream, false
	case protocol.GraftMiss:
		return m.Stream, false
	case protocol.Prune:
		return m.Stream, false
	default:
		return protocol.DirStream, false
	}
}
