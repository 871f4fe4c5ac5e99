package directory

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// life has all entries and opinions about one node that were ever published.
type life struct {
	entries  []*protocol.Entry
	opinions []protocol.Opinion
}

const started = 1000

func lifeOf(id peer.ID, name string) *rapid.Generator[life] {
	return rapid.Custom(func(t *rapid.T) life {
		var l life
		e := protocol.Entry{ID: id, Name: name, Started: started + rapid.Uint64Range(0, 3).Draw(t, "started"), Version: 1}
		e.Incarnation = e.Started
		for range rapid.IntRange(1, 6).Draw(t, "entries") {
			now := e
			now.Zone = rapid.SampledFrom([]string{"a", "b"}).Draw(t, "zone")
			l.entries = append(l.entries, &now)
			for range rapid.IntRange(0, 3).Draw(t, "opinions") {
				counter := uint64(len(l.opinions) + 1)
				l.opinions = append(l.opinions, protocol.Opinion{
					Accused: id, Incarnation: e.Incarnation, Version: e.Version, Counter: counter,
					Author: idOf(100 + rapid.IntRange(0, 3).Draw(t, "author")), Accuse: rapid.Bool().Draw(t, "accuse"),
				})
			}
			if rapid.Bool().Draw(t, "again") {
				e.Incarnation, e.Version = e.Incarnation+1, 1
			} else {
				e.Version++
			}
		}
		if rapid.IntRange(0, 3).Draw(t, "left") == 0 {
			last := *l.entries[len(l.entries)-1]
			last.Left = true
			last.Version++
			l.entries = append(l.entries, &last)
		}
		return l
	})
}

// record returns a record that some node may have sent at some time.
func (l life) record(t *rapid.T) protocol.Record {
	e := l.entries[rapid.IntRange(0, len(l.entries)-1).Draw(t, "entry")]
	rec := protocol.Record{Entry: e}
	if rapid.Bool().Draw(t, "certified") {
		rec.Down = e.Started + rapid.Uint64Range(0, e.Incarnation-e.Started).Draw(t, "down")
	}
	for _, o := range l.opinions {
		if o.Incarnation == e.Incarnation && o.Version <= e.Version && rapid.Bool().Draw(t, "with") {
			rec.Opinions = append(rec.Opinions, o)
		}
	}
	return rec
}

func joined(records ...protocol.Record) *record {
	r := &record{}
	for i := range records {
		r.merge(noon, &records[i])
	}
	return r
}

func TestMergingRecordsIsCommutativeAssociativeAndIdempotent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := lifeOf(idOf(1), "n").Draw(t, "life")
		a, b, c := l.record(t), l.record(t), l.record(t)
		same := func(what string, x, y *record) {
			if !reflect.DeepEqual(x.export(), y.export()) || x.computeHash() != y.computeHash() {
				t.Fatalf("%s: %+v and %+v", what, x.export(), y.export())
			}
		}
		same("commutative", joined(a, b), joined(b, a))
		same("idempotent", joined(a, a), joined(a))
		same("associative", joined(joined(a, b).export(), c), joined(a, joined(b, c).export()))
		ab, exported := joined(a, b), joined(a, b).export()
		if got := hashOf(&exported); got != ab.computeHash() {
			t.Fatalf("the hash of a record is %x, and %x after export", ab.computeHash(), got)
		}
		if ab.merge(noon, &exported) {
			t.Fatal("D9: merging the same record again was a change")
		}
	})
}

// The incarnation and version of an entry never decrease (D1), and a node that has left never returns.
func TestVersionsNeverDecrease(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := lifeOf(idOf(1), "n").Draw(t, "life")
		first := l.record(t)
		r := joined(first)
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			was, down := *r.entry, r.down
			rec := l.record(t)
			r.merge(noon, &rec)
			if was.Newer(r.entry) || r.down < down || (was.Left && !r.entry.Left) {
				t.Fatalf("%+v (down %d) became %+v (down %d)", was, down, *r.entry, r.down)
			}
			if r.down >= r.entry.Incarnation && len(r.opinions) > 0 {
				t.Fatal("the record of a member that is down has opinions")
			}
		}
	})
}

// Nodes that receive the same records in any order have equal directories (D7). Receiving a record again
// changes nothing (D9). Records of third nodes do not make a member alive.
func TestTheOrderOfRecordsMakesNoDifference(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var records []protocol.Record
		for i := range 4 {
			l := lifeOf(idOf(i+1), fmt.Sprintf("name%d", i/2)).Draw(t, "life")
			for range rapid.IntRange(1, 4).Draw(t, "records") {
				records = append(records, l.record(t))
			}
		}
		a, b := newDirectory(idOf(0), nil), newDirectory(idOf(0), nil)
		for i := range records {
			a.apply(noon, &records[i], idOf(9), &protocol.Out{})
		}
		for _, i := range rapid.Permutation(indices(len(records))).Draw(t, "order") {
			known, _ := b.records.Get(records[i].Entry.ID)
			var was protocol.Status
			var incarnation uint64
			if known != nil {
				was, incarnation = known.status, known.entry.Incarnation
			}
			b.apply(noon, &records[i], idOf(9), &protocol.Out{})
			if again, _ := b.apply(noon, &records[i], idOf(9), &protocol.Out{}); again {
				t.Fatal("D9: merging the same record again was a change")
			}
			if known != nil && known.isLiving() && (was == protocol.StatusDown || was == protocol.StatusLeft) && known.entry.Incarnation <= incarnation {
				t.Fatalf("a record of a third node made %v alive", known.entry)
			}
		}
		if a.digest != b.digest {
			t.Fatal("D7: the digests differ")
		}
		for _, r := range a.records.All() {
			other, _ := b.records.Get(r.id())
			if !reflect.DeepEqual(r.export(), other.export()) || r.status != other.status {
				t.Fatalf("%+v %v and %+v %v", r.export(), r.status, other.export(), other.status)
			}
			if !r.heard.IsZero() {
				t.Fatal("a record of a third node counts as a direct message")
			}
		}
	})
}

func indices(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

// A hostile peer can send any numbers.
func TestInvalidRecordsAreIgnored(t *testing.T) {
	fine := protocol.Entry{ID: idOf(1), Name: "n", Started: started, Incarnation: started, Version: 1}
	with := func(change func(*protocol.Entry)) *protocol.Entry {
		e := fine
		change(&e)
		return &e
	}
	opinion := func(o protocol.Opinion) protocol.Record {
		return protocol.Record{Entry: &fine, Opinions: []protocol.Opinion{o}}
	}
	for why, rec := range map[string]protocol.Record{
		"record_without_node_id":      {Entry: with(func(e *protocol.Entry) { e.ID = peer.ID{} })},
		"record_invalid_incarnation":  {Entry: with(func(e *protocol.Entry) { e.Incarnation += returnsMax + 1 })},
		"record_invalid_incarnation ": {Entry: with(func(e *protocol.Entry) { e.Started, e.Incarnation = 1<<63, 1<<63 })},
		"record_invalid_incarnation2": {Entry: with(func(e *protocol.Entry) { e.Started = 0 })},
		"record_invalid_incarnation3": {Tombstone: &protocol.Tombstone{ID: idOf(1), Started: started, Incarnation: 1 << 62}},
		"record_invalid_version":      {Entry: with(func(e *protocol.Entry) { e.Version = versionMax + 1 })},
		"record_invalid_down_state":   {Entry: &fine, Down: started + 1},
		"report_about_wrong_node":     opinion(protocol.Opinion{Accused: idOf(2), Incarnation: started, Version: 1, Author: idOf(3)}),
		"report_newer_than_record":    opinion(protocol.Opinion{Accused: idOf(1), Incarnation: started, Version: 2, Author: idOf(3)}),
		"report_invalid_counter":      opinion(protocol.Opinion{Accused: idOf(1), Incarnation: started, Version: 1, Author: idOf(3), Counter: 1 << 63}),
		"record_too_many_reports":     {Entry: &fine, Opinions: make([]protocol.Opinion, protocol.MaxOpinions+1)},
	} {
		d := newDirectory(idOf(0), nil)
		var out protocol.Out
		d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &out)
		if len(out.List) != 1 || d.records.Len() != 1 || d.tombstones.Len() != 0 {
			t.Fatalf("%s: outputs %v, %d records", why, out.List, d.records.Len())
		}
		if got, ok := out.List[0].(protocol.Ignored); !ok || got.Peer != idOf(9) || got.Why != why[:len(got.Why)] {
			t.Errorf("%s: output %v", why, out.List[0])
		}
	}
}

// The number of records, tombstones and names has a limit (D8).
func TestTheMemberListHasALimit(t *testing.T) {
	d := newDirectory(idOf(0), func(c *Config) { c.EntriesMax, c.TombstonesMax = 16, 16 })
	for i := range 200 {
		rec := protocol.Record{Entry: &protocol.Entry{ID: idOf(i + 1), Name: fmt.Sprint(i), Started: 1, Incarnation: 1, Version: 1}}
		if i%3 == 0 {
			rec.Down = 1
		}
		tomb := protocol.Record{Tombstone: &protocol.Tombstone{ID: idOf(1000 + i), Name: fmt.Sprint(i), Started: 1, Incarnation: 1}}
		d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec, tomb}}, &protocol.Out{})
	}
	if d.records.Len() != 16 || d.tombstones.Len() != 16 {
		t.Fatalf("%d entries, %d tombstones", d.records.Len(), d.tombstones.Len())
	}
	if len(d.names) > 16+16 {
		t.Fatalf("%d claims on names", len(d.names))
	}
}

// A hostile peer must not fill the list of names with one ID (D8).
func TestANodeCannotChangeItsName(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	receive := func(rec protocol.Record) (out protocol.Out) {
		d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &out)
		return out
	}
	tombstone := func(name string, incarnation uint64) protocol.Record {
		return protocol.Record{Tombstone: &protocol.Tombstone{ID: idOf(1), Name: name, Started: started, Incarnation: incarnation}}
	}
	entry := func(name string, incarnation uint64) protocol.Record {
		e := entryOf(1, name, started)
		e.Incarnation = incarnation
		return protocol.Record{Entry: e}
	}
	receive(entry("a", started))
	for _, rec := range []protocol.Record{entry("b", started+1), tombstone("c", started+1)} {
		if out := receive(rec); len(out.List) != 1 || out.List[0] != (protocol.Ignored{Why: "node_identity_changed", Peer: idOf(9)}) {
			t.Errorf("a member with another name was not ignored: %v", out.List)
		}
	}
	receive(tombstone("a", started))
	if out := receive(tombstone("e", started+2)); len(out.List) != 1 {
		t.Errorf("after a tombstone, another one with another name was not ignored: %v", out.List)
	}
	if len(d.names) != 2 {
		t.Errorf("the node knows %d names, want 2", len(d.names))
	}
}

// A hostile member signs entries with different names for different nodes. After it has ended, all nodes have the same record, in whatever order they
// receive the others. Seed 1383 of TestLiars found this.
func TestNodesAgreeOnTheNameOfAMemberThatHasEnded(t *testing.T) {
	record := func(name string, version uint64, change func(*protocol.Record)) protocol.Record {
		rec := protocol.Record{Entry: entryOf(1, name, started)}
		rec.Entry.Version = version
		change(&rec)
		return rec
	}
	isDown := func(rec *protocol.Record) { rec.Down = rec.Entry.Incarnation }
	hasLeft := func(rec *protocol.Record) { rec.Entry.Left = true }
	records := []protocol.Record{record("a", 1, isDown), record("b", 2, isDown), record("c", 2, isDown), record("d", 1, hasLeft)}
	for n := 2; n <= len(records); n++ {
		var digests []uint64
		for first := range n {
			d := newDirectory(idOf(0), nil)
			for i := range 2 * n {
				d.Delivered(noon, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{records[(first+i)%n]}}, &protocol.Out{})
			}
			digests = append(digests, d.digest-d.self.hash)
			if len(d.names) != 2 || d.living != 1 || len(d.downs) > 1 {
				t.Errorf("%d records: the node knows %d names, %d living members and %d that are down", n, len(d.names), d.living, len(d.downs))
			}
		}
		if slices.Max(digests) != slices.Min(digests) {
			t.Errorf("%d records: the nodes have different ones: %x", n, digests)
		}
	}
}

func TestOfTwoOpinionsWithOneCounterAllNodesKeepTheSame(t *testing.T) {
	opine := func(accuse bool) protocol.Record {
		o := protocol.Opinion{Accused: idOf(1), Incarnation: 1000, Version: 1, Author: idOf(2), Accuse: accuse}
		return protocol.Record{Entry: member(1).Entry, Opinions: []protocol.Opinion{o}}
	}
	if joined(opine(true), opine(false)).isAccused() != joined(opine(false), opine(true)).isAccused() {
		t.Error("the result depends on the order")
	}
}
