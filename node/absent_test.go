//go:build unix

package node

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/strategies/static"
)

// An outage is how the sidecars of some instances have ended, an hour ago and while their applications served.
type outage struct {
	name    string
	hasLeft bool // otherwise they are down
	repeats bool
}

var outages = []outage{{name: "down"}, {name: "left", hasLeft: true}, {name: "down with repeat", repeats: true}}

// caches is a cluster of whole nodes without a complete list. They serve purge, whose recovery is flush.
type caches struct {
	tb      testing.TB
	key     keys.Key
	network *memnet.Network
	nodes   []*Node
	running sync.WaitGroup
}

// startCaches returns three living nodes that know some absent ones, whose recoveries are pending.
func startCaches(tb testing.TB, o outage, absent int) *caches {
	tb.Helper()
	c := &caches{tb: tb, key: keys.New(), network: memnet.New(0)}
	for range 3 {
		c.start(o)
	}
	c.await("the nodes serve", func() bool { return c.purge(nil).GetSummary().GetReplied() == 3 })
	var records []protocol.Record
	for n := range absent {
		records = append(records, c.recordOf(o, n))
	}
	for part := range slices.Chunk(records, 200) { // a node limits the members that one peer introduces
		c.introduce(part)
	}
	for _, n := range c.nodes {
		c.await("the members spread", func() bool { return len(n.mesh.Roster().Members) == 3+absent })
	}
	c.purge(&starlingv1.Rolling{Batch: "3"}) // it is never repeated, so no request waits for ten minutes
	c.await("the recoveries are pending", func() bool { return len(c.nodes[0].recoverer.pending()) >= absent })
	return c
}

func (c *caches) check(err error) {
	c.tb.Helper()
	if err != nil {
		c.tb.Fatal(err)
	}
}

func (c *caches) await(what string, isSo func() bool) {
	c.tb.Helper()
	if err := poll.Within(time.Minute, 10*time.Millisecond, poll.True(isSo)); err != nil {
		c.tb.Fatalf("%s: %v", what, err)
	}
}

func (c *caches) start(o outage) {
	number := byte(len(c.nodes) + 1)
	text := fmt.Sprintf("{cluster: c, name: cache-%d, listen: '10.0.0.%[1]d:7827', security: {key: %s}, "+
		"recover: {purge: flush}", number, c.key.Reveal())
	if o.repeats {
		text += ", repeat: [purge]"
	}
	cfg, err := config.Parse("f", []byte(text+"}"))
	c.check(err)
	cfg.API.Socket = ""
	cfg.Admin.Socket = ""
	cfg.HTTP.Listen = ""
	host := c.network.Host(netip.AddrFrom4([4]byte{10, 0, 0, number}))
	network := overlay.Network{Listen: host.Listen, Dial: host.Dial}
	seed := static.Default()
	seed.Contacts = []string{"10.0.0.1:7827"}
	seed.Seeds = true
	sources, err := config.SourcesOf([]discovery.Options{seed})
	c.check(err)
	log := NewLogger(io.Discard, cfg.Log)
	n, err := New(c.tb.Context(), Options{Config: cfg, Sources: sources, Log: log, Network: network})
	c.check(err)
	c.nodes = append(c.nodes, n)
	c.running.Go(func() { _ = n.Run(context.Background()) }) // stop kills it
	app, err := n.Client(c.tb.Context(), client.Options{})
	c.check(err)
	c.tb.Cleanup(func() { _ = app.Close() })
	for _, method := range []string{"flush", "purge"} {
		c.check(app.Handle(c.tb.Context(), method, func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, nil
		}))
	}
}

func (c *caches) stop() {
	for _, n := range c.nodes {
		n.Kill()
	}
	c.running.Wait()
}

// recordOf returns an absent member that was like the first node. Its name comes first in each sorted list.
func (c *caches) recordOf(o outage, n int) protocol.Record {
	key, err := keys.NewNode()
	c.check(err)
	roster := c.nodes[0].mesh.Roster()
	like := roster.Get(roster.Self).Entry
	started := uint64(time.Now().Add(-2 * time.Hour).UnixMilli())
	e := &protocol.Entry{
		ID: key.ID, Name: fmt.Sprintf("absent-%04d", n), Started: started, Incarnation: started, Left: o.hasLeft,
		Addrs: []string{fmt.Sprintf("10.1.%d.%d:7827", n/250, 1+n%250)}, Handlers: like.Handlers, Groups: like.Groups,
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Condition: like.Condition,
	}
	r := protocol.Record{Entry: e, EndedFor: time.Hour}
	if o.hasLeft {
		e.Condition.Leaves = true
		e.Condition.Return = protocol.ReturnForRecovery
	} else {
		down := &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: started, Incarnation: started}
		wire.Sign(down, key.Sign)
		r.Down = started
		r.DownProof = down.Proof
	}
	wire.Sign(e, key.Sign)
	return r
}

// introduce passes members to the first node, like a peer that has known them.
func (c *caches) introduce(records []protocol.Record) {
	as, err := overlaytest.NewIdentity("c", c.key, "witness")
	c.check(err)
	conn, err := c.network.Host(netip.MustParseAddr("10.0.0.99")).Dial(c.tb.Context(), "10.0.0.1:7827")
	c.check(err)
	p, err := overlaytest.Connect(conn, as, protocol.LinkOverlay)
	c.check(err)
	defer p.Close()
	c.check(p.Join())
	for part := range slices.Chunk(records, protocol.MaxRecords) {
		p.Send(protocol.SyncRecords{Records: part})
	}
	last := records[len(records)-1].Entry.ID
	c.await("the members arrive", func() bool { return c.nodes[0].mesh.Roster().Get(last) != nil })
}

func (c *caches) purge(rolling *starlingv1.Rolling) *starlingv1.MulticallResponse {
	request := &starlingv1.MulticallRequest{Method: "purge", Rolling: rolling}
	r, err := c.nodes[0].calls.Multicall(c.tb.Context(), request)
	c.check(err)
	return r
}

func TestTheCostOfACallDoesNotGrowWithTheAbsentInstances(t *testing.T) {
	type cost struct{ allocations, bytes int }
	measure := func(t *testing.T, o outage, absent int) (got cost) {
		synctest.Test(t, func(t *testing.T) {
			c := startCaches(t, o, absent)
			defer c.stop()
			time.Sleep(time.Second)
			r := c.purge(nil)
			s := r.GetSummary()
			followed := len(api.FollowedUp(r.GetVerdicts(), api.FollowUpRecovery))
			if s.GetOutcome() != api.OutcomeSome || followed+int(s.GetLeftOutCount()) != absent {
				t.Errorf("%d results have a follow-up, and the summary is %v", followed, s)
			}
			got.allocations = int(testing.AllocsPerRun(50, func() { c.purge(nil) })) // no virtual time passes
			got.bytes = proto.Size(r)
		})
		return got
	}
	for _, o := range outages {
		t.Run(o.name, func(t *testing.T) {
			few, many := measure(t, o, 40), measure(t, o, 140)
			if many.allocations > few.allocations+50 || many.bytes > few.bytes+100 {
				t.Errorf("a call costs %+v with 40 absent instances, and %+v with 140", few, many)
			}
		})
	}
}

func (c *caches) cpuTime() time.Duration {
	var usage syscall.Rusage
	c.check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkAbsent compares the CPU time of calls with and without 1,000 absent instances. It includes all three nodes,
// their work in the background, and the encoding of the result.
func BenchmarkAbsent(b *testing.B) {
	const span = 6 * time.Second // the caller writes its marks once in five
	measure := func(b *testing.B, o outage, absent int) (each time.Duration, bytes int) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // idle threads would add their time to short calls
		c := startCaches(b, o, absent)
		defer c.stop()
		began, before, calls := time.Now(), c.cpuTime(), 0
		for ; time.Since(began) < span; calls++ {
			encoded, err := proto.Marshal(c.purge(nil))
			c.check(err)
			bytes = len(encoded)
		}
		return (c.cpuTime() - before) / time.Duration(calls), bytes
	}
	for _, o := range outages {
		b.Run(o.name, func(b *testing.B) {
			for b.Loop() {
				none, _ := measure(b, o, 0)
				many, bytes := measure(b, o, 1000)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(none.Microseconds()), "µs/call-without")
				b.ReportMetric(float64(many.Microseconds()), "µs/call-with")
				b.ReportMetric(float64(many)/float64(none), "ratio")
				b.ReportMetric(float64(bytes), "B/result")
			}
		})
	}
}
