package directory

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// directoryAfter returns a directory that knew for the given time that member 1 is down. With member 2, it has a majority.
func directoryAfter(t *testing.T, by time.Duration) (*Directory, time.Time) {
	t.Helper()
	d := newDirectory(idOf(0), nil)
	e := entryOf(1, "old", 1000)
	d.Delivered(noon, e.ID, protocol.DirectoryBody{Records: []protocol.Record{{Entry: e, Down: 1000}, {Entry: entryOf(2, "other", 1000)}}}, &protocol.Out{})
	now := noon
	for range by / time.Hour {
		now, _ = wait(d, now, time.Hour)
	}
	return d, now
}

func TestRecordsOfMembersThatAreDownAreKeptForADayAndTombstonesForAWeek(t *testing.T) {
	if d, _ := directoryAfter(t, 23*time.Hour); d.Member(idOf(1)) == nil {
		t.Fatal("the record was deleted within a day")
	}
	d, now := directoryAfter(t, 25*time.Hour)
	if d.Member(idOf(1)) != nil || d.tombstones.Len() != 1 || len(d.names["old"]) != 1 {
		t.Fatal("the record was not replaced by a tombstone after a day")
	}
	if other, _ := d.records.Get(idOf(2)); d.digest != d.self.computeHash()+other.computeHash() {
		t.Fatal("the digest includes a tombstone")
	}
	d.purgeAt = now.Add(7*24*time.Hour + time.Minute) // skip the week
	d.last, d.tickAt = d.purgeAt, d.purgeAt.Add(time.Second)
	d.purgeDue(d.purgeAt)
	if d.tombstones.Len() != 0 || len(d.names["old"]) != 0 {
		t.Fatal("the tombstone was not deleted after a week")
	}
}

// Other nodes close the connection if the proof is of another incarnation.
func TestATombstoneHasTheProofOfItsIncarnation(t *testing.T) {
	proof := func(t *protocol.Tombstone) protocol.Proof {
		return protocol.Proof(fmt.Sprint(t.ID, t.Name, t.Started, t.Incarnation))
	}
	sign := func(s protocol.Statement) {
		if t, ok := s.(*protocol.Tombstone); ok {
			t.Proof = proof(t)
		}
	}
	for what, change := range map[string]func(r *protocol.Record){
		"down":                          func(r *protocol.Record) { r.Down = r.Entry.Incarnation },
		"left":                          func(r *protocol.Record) { r.Entry.Left = true },
		"left after it was down":        func(r *protocol.Record) { r.Entry.Left, r.Down = true, r.Entry.Incarnation-1 },
		"down more often than possible": func(r *protocol.Record) { r.Entry.Incarnation += returnsMax - 1; r.Down = r.Entry.Incarnation },
	} {
		d := newDirectory(idOf(0), func(c *Config) { c.Sign = sign })
		rec := protocol.Record{Entry: entryOf(1, "old", 1000)}
		rec.Entry.Incarnation++
		if change(&rec); rec.Down > 0 {
			rec.DownProof = proof(&protocol.Tombstone{ID: idOf(1), Name: "old", Started: 1000, Incarnation: rec.Down})
		}
		d.Delivered(noon, idOf(1), protocol.DirectoryBody{Records: []protocol.Record{rec, {Entry: entryOf(2, "other", 1000)}}}, &protocol.Out{})
		now := noon
		for range 25 {
			now, _ = wait(d, now, time.Hour)
		}
		got, ok := d.tombstones.Get(idOf(1))
		if !ok || got.Proof != proof(got.Tombstone) || got.Incarnation != min(rec.Entry.Incarnation, 1000+endedMax) {
			t.Errorf("%s: the tombstone is %+v", what, got.Tombstone)
		}
	}
}

func TestATombstoneIsSentToNodesWithTheOldRecord(t *testing.T) {
	d, now := directoryAfter(t, 25*time.Hour)
	var out protocol.Out
	late := protocol.SyncRecords{Records: []protocol.Record{{Entry: entryOf(1, "old", 1000)}}}
	d.Receive(now, 7, idOf(1), late, &out)
	if d.Member(idOf(1)) != nil {
		t.Fatal("an old record restored the member")
	}
	reply, ok := out.List[0].(protocol.Send)
	if !ok || reply.Link != 7 {
		t.Fatalf("got %v", out.List)
	}
	// If the member is alive after all, it returns with the next incarnation.
	owner := newDirectory(idOf(1), nil)
	owner.self.entry.Name, owner.self.entry.Started, owner.self.entry.Incarnation = "old", 1000, 1000
	owner.Receive(noon, 3, idOf(0), reply.Msg, &protocol.Out{})
	if owner.Self().Incarnation != 1001 {
		t.Fatalf("the member returned with incarnation %d, want 1001", owner.Self().Incarnation)
	}
	back := protocol.SyncRecords{Records: []protocol.Record{owner.self.export()}}
	d.Receive(now, 7, idOf(1), back, &protocol.Out{})
	if d.Member(idOf(1)).Status != protocol.StatusAlive {
		t.Fatal("the returned member is not alive")
	}
}

func TestAReceivedTombstoneDeletesTheRecord(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	e := entryOf(1, "old", 1000)
	d.Delivered(noon, e.ID, protocol.DirectoryBody{Records: []protocol.Record{{Entry: e}}}, &protocol.Out{})
	now, out := wait(d, noon, 100*time.Millisecond)
	if up := out.List[len(out.List)-1].(protocol.MembersChanged); len(up.Changes) != 1 && len(up.Changes) != 2 {
		t.Fatalf("%+v", up)
	}
	received := &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: 1000, Incarnation: 1000}
	d.Delivered(now, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{{Tombstone: received}}}, &protocol.Out{})
	_, out = wait(d, now, 100*time.Millisecond)
	down := out.List[len(out.List)-1].(protocol.MembersChanged)
	if len(down.Changes) != 1 || down.Changes[0].Kind != protocol.ChangeDown || d.Member(e.ID) != nil || d.living != 1 {
		t.Fatalf("%+v", down)
	}
}

func TestANewMemberReceivesTheTombstones(t *testing.T) {
	d, now := directoryAfter(t, 25*time.Hour)
	var out protocol.Out
	d.NeighborUp(now, 1, protocol.PeerInfo{ID: idOf(5), Name: "new"}, &out)
	d.Receive(now, 1, idOf(5), protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}, &out)
	sent := sentIn[protocol.SyncRecords](&out)[0]
	if sent.Records[0].Tombstone == nil || sent.Records[0].Tombstone.ID != idOf(1) {
		t.Fatalf("%+v", sent)
	}
	joiner := New(Default(), protocol.Entry{ID: idOf(5), Name: "old"}, d.rng, time.UnixMilli(500))
	joiner.Receive(time.UnixMilli(500), 1, idOf(0), sent, &protocol.Out{})
	joiner.publishSelf(time.UnixMilli(500))
	if joiner.Self().Started != 1001 {
		t.Fatalf("its start time is %d, want 1001: above the tombstone of its name", joiner.Self().Started)
	}
}

// A hostile member can send a tombstone of a node that the receiver does not know yet. It does not know the node's name or its start, or the
// node returns with the next incarnation.
func TestAnInventedTombstoneHidesNoMember(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	for _, rec := range []protocol.Record{
		{Tombstone: &protocol.Tombstone{ID: idOf(1), Name: "invented", Started: 1000, Incarnation: 2000}}, {Entry: entryOf(1, "m1", 1000)},
	} {
		d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})
	}
	if m := d.Member(idOf(1)); m == nil || m.Status != protocol.StatusAlive {
		t.Errorf("the member is hidden: %+v", m)
	}
	if d.tombstones.Len() != 0 || len(d.names["invented"]) != 0 {
		t.Error("the tombstone still exists")
	}
}

// A hostile member has sent this node another name than the others, which then saw it end.
func TestAMemberWithTwoNamesEndsUnderBoth(t *testing.T) {
	for _, first := range []string{"a", "z"} {
		d := newDirectory(idOf(0), nil)
		for _, rec := range []protocol.Record{{Entry: entryOf(1, first, 1000)}, {Entry: entryOf(1, "m", 1000), Down: 1000}} {
			d.Delivered(noon, idOf(2), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})
		}
		if m := d.Member(idOf(1)); m.Status != protocol.StatusDown || m.Entry.Name != "m" {
			t.Errorf("%s is %v", m.Entry.Name, m.Status)
		}
	}
}

func TestARecordWithTheOwnIDAndAnotherNameChangesNothing(t *testing.T) {
	for _, other := range []bool{true, false} {
		d := newDirectory(idOf(0), nil)
		self := *d.self.entry
		rec := protocol.Record{Entry: &self, Down: self.Incarnation - 1}
		if other {
			self.Name = "other"
		}
		d.Delivered(noon, idOf(2), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})
		if taken := d.self.down == rec.Down; taken == other {
			t.Errorf("the record has another name: %t; the node took its report: %t", other, taken)
		}
	}
}

func TestAFullListPurgesTheMemberThatEndedFirst(t *testing.T) {
	d := newDirectory(idOf(0), func(c *Config) { c.EntriesMax = 16 })
	for n := 1; n <= d.cfg.EntriesMax; n++ { // the later ones have ended earlier
		rec := protocol.Record{Entry: entryOf(n, idOf(n).Short(), 1000), Down: 1000, EndedFor: time.Duration(n) * time.Hour}
		body := protocol.DirectoryBody{Records: []protocol.Record{rec}}
		d.Delivered(noon.Add(time.Duration(n)*time.Millisecond), idOf(99), body, &protocol.Out{})
	}
	if oldest := idOf(d.cfg.EntriesMax - 1); !d.tombstones.Has(oldest) || d.tombstones.Len() != 1 {
		t.Errorf("it has purged %v, want %v", d.tombstones.Keys(), oldest)
	}
}

func TestImpossibleTombstonesAndRecordsAreIgnored(t *testing.T) {
	c := linkedChecker(t, 3)
	otherStart := func(rec *protocol.Record) { rec.Entry.Started-- }
	with := func(o protocol.Opinion) protocol.Record {
		o.Accused = idOf(1)
		return protocol.Record{Entry: member(1).Entry, Opinions: []protocol.Opinion{o}}
	}
	c.receive(member(3, asTombstone))
	for i, rec := range []protocol.Record{
		{Tombstone: &protocol.Tombstone{Started: 1, Incarnation: 1}},
		{Tombstone: &protocol.Tombstone{ID: idOf(20)}},
		member(1, returned(endedMax+1), asTombstone),
		member(1, otherStart),
		member(3, otherStart, returned(1), asTombstone),
		with(protocol.Opinion{}),
		with(protocol.Opinion{Author: idOf(1)}),
		with(protocol.Opinion{Author: idOf(2), Incarnation: 1001}),
	} {
		c.receive(rec)
		c.expect(fmt.Sprint("it ignores record ", i), took[protocol.Ignored](c) == 1)
	}

	c.receive(member(3, otherStart))
	c.expect("an entry outweighs a tombstone with another start", c.record(3) != nil)
	c.receive(member(1, updated))
	c.receive(member(1, otherStart, asDown))
	c.expect("an ended record replaces a living one with another start", c.status(1) == protocol.StatusDown)
}

func TestATombstoneDeletesOnlyItsOwnIncarnationWithAllItsState(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receive(member(1, returned(1)))
	c.d.Roster()
	c.receive(member(1, asTombstone))
	c.expect("a later incarnation is readmitted", c.d.Roster().Get(idOf(1)).Readmitted.Equal(c.now))

	c.receive(member(2, asDown))
	c.breakLink(2)
	c.receive(member(2, asTombstone))
	c.expect("nothing remains", c.d.inquiries.Len() == 0 && c.d.graces.Len() == 0)
}

func TestATombstoneOfThisNodeIsOneThatOthersAccept(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receive(member(4, asLeft))
	c.receive(member(5, returned(endedMax+1), asDown))
	c.d.Forget(c.now, []peer.ID{idOf(4), idOf(5), idOf(5)}, &c.out)
	list := take[protocol.PublishRecords](c)[0].Records
	c.expect("both are in range",
		list[0].Tombstone.Incarnation == 1000 && list[1].Tombstone.Incarnation == 1000+endedMax)
}

func TestTheOldestTombstoneMakesRoom(t *testing.T) {
	c := newChecker(t, 0, func(cfg *Config) { cfg.TombstonesMax = 16 })
	for i := 1; i <= 20; i++ {
		c.receive(member(i, asTombstone, func(rec *protocol.Record) { rec.EndedFor = time.Duration(i-30) * time.Hour }))
		c.run(time.Second)
		c.expect("an age below zero does not protect it", !c.d.tombstones.Has(idOf(i-16)))
	}
}

func TestAFullMemberListStillTakesUpdatesThatNeedNoMemory(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.d.cfg.BytesMax = 4*memoryOf(member(1).Entry, 0) - 100
	c.receive(member(4))
	c.receive(member(1, updated))
	c.expect("it takes only the update", c.record(4) == nil && c.record(1).entry.Version == 2)
}

func TestAnEntryThatHasLeftIsFinal(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.receive(member(1, asLeft))
	c.receive(member(1, returned(1)))
	c.addOpinion(2, 1, true)
	c.expect("nothing changes it", c.status(1) == protocol.StatusLeft && len(c.record(1).opinions) == 0)
}

func TestForgettingOneMemberKeepsThoseWhoseAddressAnotherHasTaken(t *testing.T) {
	c := newChecker(t, 3, nil)
	c.receiveAll(1, 2, asDown)
	successor := entryOf(5, "m5", 2000)
	successor.Addrs = member(1).Entry.Addrs
	c.receive(protocol.Record{Entry: successor})
	c.d.Forget(c.now, []peer.ID{idOf(2)}, &c.out)
	c.expect("member 1 stays", c.record(1) != nil)
}
