package plumtree

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestAForgedNumberIsReportedToItsOwner receives a broadcast of node b from b itself after a forged one with a higher number. b is notified
// once, also when the window was closed meanwhile.
func TestAForgedNumberIsReportedToItsOwner(t *testing.T) {
	for _, later := range []time.Duration{time.Second, 10 * time.Second, 2 * time.Minute} {
		for name, own := range map[string]protocol.Message{
			"a broadcast":     gossip("b", 2, 1),
			"an announcement": protocol.IHave{Stream: topic, Ranges: []protocol.Range{{Origin: idOf("b"), From: 2, To: 2}}},
			"the last number": protocol.Last{ID: protocol.MsgID{Origin: idOf("b"), Stream: topic, Seq: 2}, Repeat: 1},
		} {
			o := newSingle(t, Default())
			o.up(1, "b")
			o.up(2, "c")
			o.wait(2 * time.Second)
			o.recv(1, gossip("b", 1, 1))
			o.recv(2, gossip("b", 1000, 1))
			o.wait(later)
			for i, want := range []int{1, 0} {
				reports := 0
				for _, m := range sends[protocol.IHave](o.recv(1, own)) {
					if m.Ranges[0] == (protocol.Range{Origin: idOf("b"), From: 1000, To: 1000, Round: protocol.RoundHistory}) {
						reports++
					}
				}
				if reports != want {
					t.Errorf("%s, %v later, copy %d: %d reports, want %d", name, later, i, reports, want)
				}
			}
		}
	}
}

// TestAfterAForgedNumberANodeBeginsANewSeries also checks that other nodes deliver the first broadcast of the series at once.
func TestAfterAForgedNumberANodeBeginsANewSeries(t *testing.T) {
	o, other := newSingle(t, Default()), newSingle(t, Default())
	o.up(1, "b")
	o.wait(2 * time.Second)
	other.up(1, "b")
	other.wait(2 * time.Second)
	other.recv(1, gossip("x", 1000, 1))
	known := func(seq uint64) protocol.IHave {
		return protocol.IHave{Stream: topic, Ranges: []protocol.Range{{Origin: idOf("a"), From: seq, To: seq}}}
	}
	publish := func() uint64 {
		o.publish(topic, 1)
		return o.tree.streams[topic].seq
	}
	first := publish()
	o.recv(1, known(first))
	if next := publish(); next != first+1 {
		t.Fatalf("after an announcement of its own broadcast, number %d follows %d", next, first)
	}
	o.recv(1, known(1000))
	second := publish()
	if protocol.SeriesOf(second) == 0 || protocol.CountOf(second) != 1 {
		t.Fatalf("after a forged number, the next one is %d", second)
	}
	o.recv(1, known(2000))
	o.recv(1, known(second+7))
	if next := publish(); next != second+1 {
		t.Errorf("another series begins within %v, or because of a number of the last one", seriesFor)
	}
	delivered := 0
	for _, out := range other.recv(1, gossip("x", second, 1)) {
		if d, ok := out.(protocol.DeliverBody); ok && d.ID.Seq == second {
			delivered++
		}
	}
	if delivered != 1 {
		t.Errorf("the first broadcast of a new series was delivered %d times", delivered)
	}
}

// A node that does not know the first number of a sequence accepts any number. If a hostile node has sent a number that is far too high, this must
// not silence the origin. Seed 202 of TestLiars found this.
func TestAForgedFirstNumberSilencesNobody(t *testing.T) {
	const high = 5 << 30
	for name, forged := range map[string]protocol.Message{
		"a broadcast": gossip("x", high, 1), "the last number": protocol.Last{ID: protocol.MsgID{Origin: idOf("x"), Stream: topic, Seq: high}, Repeat: 1},
	} {
		for _, next := range []uint64{1, 3} {
			o := newSingle(t, Default())
			o.up(1, "b")
			o.up(2, "c")
			o.wait(time.Minute)
			o.recv(2, forged)
			o.recv(1, gossip("x", next, 1))
			o.wait(10 * time.Second)
			delivered := false
			for _, out := range o.recv(1, gossip("x", next+1, 1)) {
				_, is := out.(protocol.DeliverBody)
				delivered = delivered || is
			}
			if !delivered {
				t.Errorf("after %s with a high number and the correct broadcast %d, the next one was not delivered", name, next)
			}
		}
	}
}

// A hostile node announces broadcasts in the name of a node that has sent none yet. Its first broadcasts are not older than that. Seed 100 of
// TestLiars found this.
func TestAForgedAnnouncementHidesNoFirstBroadcast(t *testing.T) {
	for name, forged := range map[string]protocol.Message{
		"an announcement": protocol.IHave{Stream: topic, Ranges: []protocol.Range{{Origin: idOf("x"), From: 12, To: 13}}},
		"an old one":      protocol.IHave{Stream: topic, Ranges: []protocol.Range{{Origin: idOf("x"), From: 12, To: 13, Round: protocol.RoundHistory}}},
	} {
		for _, age := range []time.Duration{time.Second, time.Minute} {
			for _, later := range []time.Duration{10 * time.Second, 2 * time.Minute} { // the window is closed after a minute
				o := newSingle(t, Default())
				o.up(1, "b")
				o.up(2, "c")
				o.wait(age)
				o.recv(2, forged)
				o.wait(later)
				delivered, first := false, gossip("x", 1, 1)
				first.Stamp = 1
				for _, out := range o.recv(1, first) {
					_, is := out.(protocol.DeliverBody)
					delivered = delivered || is
				}
				if !delivered {
					t.Errorf("%s at a node that is up since %v: %v later, the first broadcast was not delivered", name, age, later)
				}
			}
		}
	}
}

// The origin repeats a number that is lower than a forged one. Its neighbors may not know the forged one, so it is sent to them. But if the higher
// number has just arrived, it is probably the next broadcast. Then another message would cause duplicates.
func TestALowerLastNumberIsCorrectedUnlessTheNextBroadcastHasJustArrived(t *testing.T) {
	for _, later := range []time.Duration{100 * time.Millisecond, 5 * time.Second, 2 * time.Minute} {
		o := newSingle(t, Default())
		o.up(1, "b")
		o.up(2, "c")
		o.wait(2 * time.Second)
		o.recv(1, gossip("x", 1, 1))
		o.recv(1, gossip("x", 2, 1))
		o.wait(later)
		corrected := slices.ContainsFunc(sends[protocol.Last](o.recv(2, protocol.Last{ID: protocol.MsgID{Origin: idOf("x"), Stream: topic, Seq: 1}, Repeat: 2})), func(m protocol.Last) bool {
			return m.ID.Seq == 2
		})
		if corrected != (later > time.Second) {
			t.Errorf("%v after the higher number: corrected %v", later, corrected)
		}
	}
}

// A node without a window accepts a number that is too high for the others. The origin learns about it from its neighbors, although they reject it.
// Seeds 401, 410, 1092 and 1344 of TestLiars found this.
func TestANumberThatIsTooHighIsReportedToItsOwner(t *testing.T) {
	const high = 1 << 38
	last := func(seq uint64) protocol.Last {
		return protocol.Last{ID: protocol.MsgID{Origin: idOf("x"), Stream: topic, Seq: seq}, Repeat: 1}
	}
	o := newSingle(t, Default())
	o.up(1, "x")
	o.up(2, "b")
	o.up(3, "c")
	o.wait(2 * time.Second)
	o.recv(1, gossip("x", 1, 1))
	o.wait(2 * time.Second)
	for i, want := range []int{1, 0} {
		if got := len(sends[protocol.Last](o.recv(2, last(high)))); got != want {
			t.Errorf("copy %d of the number was forwarded to %d nodes, want %d", i, got, want)
		}
	}
	known := protocol.Range{Origin: idOf("x"), From: high, To: high, Round: protocol.RoundHistory}
	out := o.recv(1, gossip("x", 2, 1))
	if !slices.ContainsFunc(sends[protocol.IHave](out), func(m protocol.IHave) bool { return m.Ranges[0] == known }) {
		t.Error("the origin was not notified")
	}
	if !slices.ContainsFunc(out, func(o protocol.Output) bool { _, is := o.(protocol.DeliverBody); return is }) {
		t.Error("the next broadcast was not delivered")
	}
}
