package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// remember gives a directory the records and tombstones of members that have left.
func remember(d *Directory, now time.Time, records, tombstones int) {
	for i := range records + tombstones {
		e := entryOf(1000+i, fmt.Sprint("left-", i), 1000)
		e.Left = true
		rec := protocol.Record{Entry: e}
		if i >= records {
			rec = protocol.Record{Tombstone: &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: 1000, Incarnation: 1000}}
		}
		d.apply(now, &rec, idOf(9), &protocol.Out{})
	}
}

// sentIn returns the messages of a type among the outputs.
func sentIn[M protocol.Message](out *protocol.Out) (list []M) {
	for _, o := range out.List {
		send, _ := o.(protocol.Send)
		if m, ok := send.Msg.(M); ok {
			list = append(list, m)
		}
	}
	return list
}

func TestANewNodeReceivesALongListOnce(t *testing.T) {
	const records, tombstones = 3000, 2000
	cl := newCluster(t, 1, 3, [][2]int{{0, 1}, {1, 2}}, nil)
	cl.settle(5 * time.Second)
	for _, n := range cl.nodes {
		remember(n.d, cl.now, records, tombstones)
	}
	sent := 0
	cl.watch = func(m protocol.Message) { sent += len(protocol.RecordsOf(m)) }
	joiner := cl.start(idOf(3), "new")
	for _, n := range cl.nodes[:3] {
		cl.link(joiner, n)
	}
	cl.runUntil(time.Second, joiner.d.HasName)
	if joiner.d.Len() != records+4 || joiner.d.tombstones.Len() != tombstones {
		t.Errorf("it has joined with %d records and %d tombstones", joiner.d.Len(), joiner.d.tombstones.Len())
	}
	cl.run(5 * time.Second)
	if most := (records + tombstones) * 11 / 10; sent > most || !equal(cl.nodes...) {
		t.Errorf("%d records were sent, want at most %d; equal lists: %v", sent, most, equal(cl.nodes...))
	}
}

func TestALongListWaitsForThePeerWhichCanRepeatItsRequest(t *testing.T) {
	const records = 5000
	d := newDirectory(idOf(0), nil)
	remember(d, noon, records, 0)
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, &protocol.Out{})
	request := protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}
	out := &protocol.Out{}
	d.Receive(noon, 1, idOf(1), request, out)
	for sent := 0; ; {
		window := sentIn[protocol.SyncRecords](out)
		if len(window) == 0 || len(window) > windowParts {
			t.Fatalf("a window of %d messages after %d records", len(window), sent)
		}
		for _, m := range window {
			sent += len(m.Records)
		}
		if !window[len(window)-1].More {
			if sent != records+1 {
				t.Errorf("%d records were sent, want %d", sent, records+1)
			}
			return
		}
		ping := sentIn[protocol.Ping](out)[0]
		out = &protocol.Out{}
		d.Receive(noon, 1, idOf(1), request, out)
		d.Receive(noon, 1, idOf(1), protocol.Pong{Seq: ping.Seq - 1}, out)
		if early := sentIn[protocol.SyncRecords](out); len(early) > 0 {
			t.Fatalf("%d messages before the peer has processed the window", len(early))
		}
		d.Receive(noon, 1, idOf(1), protocol.Pong{Seq: ping.Seq}, out)
	}
}

func TestANewNodeAnswersWhenItHasTheList(t *testing.T) {
	d := New(Default(), *entryOf(0, "self", 0), newDirectory(idOf(0), nil).rng, noon)
	var out protocol.Out
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, &out)
	d.NeighborUp(noon, 2, protocol.PeerInfo{ID: idOf(2)}, &out)
	d.Receive(noon, 1, idOf(1), protocol.Ping{Digest: 7}, &out)
	d.Receive(noon, 2, idOf(2), protocol.Ping{}, &out) // of another new node
	d.Receive(noon, 2, idOf(2), protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}, &out)
	if d.Synced() || len(sentIn[protocol.SyncRecords](&out)) > 0 {
		t.Fatalf("it takes its empty list for that of the cluster: %v", out.List)
	}
	d.Receive(noon, 1, idOf(1), protocol.SyncRecords{Records: []protocol.Record{{Entry: entryOf(1, "old", 1000)}}}, &out)
	if answer := sentIn[protocol.SyncRecords](&out); len(answer) != 1 || len(answer[0].Records) != 2 {
		t.Errorf("its answer is %+v, want both members", answer)
	}
}

func TestARequestedListHasNoLimitOfNewMembers(t *testing.T) {
	d := newDirectory(idOf(0), func(c *Config) { c.NewMax = 4 })
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, &protocol.Out{})
	isLimited := func(now time.Time) bool {
		unknown := []protocol.Record{{Entry: entryOf(2, "unknown", 1000)}}
		d.Introduce(now, idOf(1), true, unknown)
		return d.Introduce(now, idOf(1), true, unknown) != ""
	}
	d.RequestRecords(noon, 1, &protocol.Out{})
	if isLimited(noon) || !isLimited(noon.Add(syncMax)) {
		t.Errorf("want no limit during the response, for %v", syncMax)
	}
	d.Receive(noon, 1, idOf(1), protocol.SyncRecords{}, &protocol.Out{})
	if !isLimited(noon) {
		t.Error("no limit after the response")
	}
}

func TestOnlyADifferenceThatLastsStartsAnExchange(t *testing.T) {
	low, high := idOf(0), idOf(1)
	if high.Less(low) {
		low, high = high, low
	}
	d := newDirectory(low, nil)
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: high}, &protocol.Out{})
	for i, step := range []struct{ differs, starts bool }{
		{true, true}, // the link is new
		{true, false}, {true, false}, {false, false},
		{true, false}, {true, false}, {true, true},
	} {
		ping := protocol.Ping{Digest: d.digest}
		if step.differs {
			ping.Digest++
		}
		var out protocol.Out
		d.Receive(noon.Add(time.Duration(i)*d.cfg.SyncEvery), 1, high, ping, &out)
		if starts := len(sentIn[protocol.SyncHashes](&out)) > 0; starts != step.starts {
			t.Errorf("comparison %d starts an exchange: %v", i, starts)
		}
	}
}

func TestTheFirstReportOfASyncedNodeEndsItsFirstList(t *testing.T) {
	d := New(Default(), *entryOf(0, "self", 0), newDirectory(idOf(0), nil).rng, noon)
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, &protocol.Out{})
	now := noon
	for i, more := range []bool{true, false} {
		entry := entryOf(1+i, fmt.Sprint("m", i), 1000)
		part := protocol.SyncRecords{Records: []protocol.Record{{Entry: entry}}, More: more}
		d.Receive(now, 1, idOf(1), part, &protocol.Out{})
		var out *protocol.Out
		now, out = wait(d, now, d.cfg.NotifyAfter)
		report, _ := out.List[len(out.List)-1].(protocol.MembersChanged)
		if len(report.Changes) == 0 || report.IsSynced == more {
			t.Errorf("the report after part %d is %+v", i, report)
		}
	}
}

func TestOnlyAForgottenMemberReceivesAllTombstones(t *testing.T) {
	const all, newest = 50, 10
	for name, tt := range map[string]struct {
		peer       protocol.PeerInfo
		size       uint32
		count, old int // old is the index of an older tombstone that it needs
	}{
		"a node without a list":  {peer: protocol.PeerInfo{ID: idOf(1), Name: "new"}, count: newest},
		"a node with a new list": {peer: protocol.PeerInfo{ID: idOf(1), Name: "new"}, size: 9, count: newest},
		"an old name":            {peer: protocol.PeerInfo{ID: idOf(1), Name: "t30"}, count: newest + 1, old: 30},
		"a recent name":          {peer: protocol.PeerInfo{ID: idOf(1), Name: "t3"}, count: newest},
		"a forgotten member":     {peer: protocol.PeerInfo{ID: idOf(140), Name: "t40"}, size: 9, count: all},
	} {
		d := newDirectory(idOf(0), func(c *Config) { c.TombstonesSent = newest })
		for i := range all {
			old := protocol.Tombstone{ID: idOf(100 + i), Name: fmt.Sprint("t", i), Started: 1000, Incarnation: 1000}
			d.putTombstone(noon, old, time.Duration(i)*time.Hour)
		}
		var out protocol.Out
		d.NeighborUp(noon, 1, tt.peer, &out)
		d.Receive(noon, 1, tt.peer.ID, protocol.Ping{Size: tt.size}, &out)
		d.Receive(noon, 1, tt.peer.ID, protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}, &out)
		ages := map[time.Duration]bool{}
		for _, rec := range sentIn[protocol.SyncRecords](&out)[0].Records {
			if rec.Tombstone != nil {
				ages[rec.EndedFor] = true
			}
		}
		if len(ages) != tt.count || !ages[0] || !ages[(newest-1)*time.Hour] || !ages[time.Duration(tt.old)*time.Hour] {
			t.Errorf("%s receives tombstones with the ages %v, want %d", name, ages, tt.count)
		}
	}
}
