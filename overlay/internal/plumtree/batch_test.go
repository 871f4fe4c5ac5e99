package plumtree

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// emptyBatch returns a batch of empty messages.
func emptyBatch(count uint32) protocol.CastBody {
	return protocol.CastBody{Payload: make([]byte, count), Count: count}
}

// Each single message repeats the metadata, so a small batch must not fill the queue of the link at once.
func TestABatchIsUnpackedWithinTheRateOfTheLink(t *testing.T) {
	cfg := Default()
	o := newSingle(t, cfg)
	o.up(2, "b")
	body := emptyBatch(batch.MaxCount)
	body.Meta = []protocol.Tag{{Value: strings.Repeat("x", 40<<10)}}
	o.step(func(out *protocol.Out) { o.tree.Publish(o.now, topic, body, out) })
	o.publish(topic, 1)
	if n := len(sends[protocol.Gossip](o.out)); n == 0 || n*40<<10 > cfg.GraftBurst {
		t.Fatalf("%d messages were sent at once", n)
	}
	o.wait(time.Second)
	all := sends[protocol.Gossip](o.out)
	for i, m := range all {
		if m.ID.Seq != uint64(i+1) || isBatch(m.Body) {
			t.Fatalf("message %d has the number %d; a batch: %v", i+1, m.ID.Seq, isBatch(m.Body))
		}
	}
	if len(all) != batch.MaxCount+1 {
		t.Fatalf("%d messages were sent, want %d", len(all), batch.MaxCount+1)
	}
}

func TestMillionsOfMissedMessagesAreOneRequest(t *testing.T) {
	o := newSingle(t, Default())
	o.up(1, "b")
	o.wait(2 * time.Second)
	o.recv(1, gossip("x", 1, 1))
	o.recv(1, gossip("x", 50_000_000, 1))
	o.wait(100 * time.Millisecond)
	if got := sends[protocol.Graft](o.out); len(got) != 1 || formatRanges(got[0].Ranges, false) != " x:2-49999999" {
		t.Fatalf("the requests are %v", got)
	}
}

func TestABatchStaysWithinOneSeries(t *testing.T) {
	o, receiver := newSingle(t, Default()), newSingle(t, Default())
	o.up(1, "b")
	receiver.tree.self = idOf("b")
	receiver.up(1, "a")
	o.tree.streams[topic].seq = protocol.EndOfSeries(0) - 25
	for range 3 {
		o.step(func(out *protocol.Out) { o.tree.Publish(o.now, topic, emptyBatch(10), out) })
	}
	sent := sends[protocol.Gossip](o.out)
	if seq := sent[2].ID.Seq; protocol.SeriesOf(seq) != 1 || protocol.CountOf(seq) != 1 {
		t.Fatalf("the third batch begins with %x", seq)
	}
	// The first batch still waits for earlier numbers. It has a gap before it, and the second batch has one too.
	list := slices.Concat(slices.Clone(receiver.recv(1, sent[0])), receiver.recv(1, sent[2]))
	if count[protocol.Gap](list) != 2 || count[protocol.DeliverBody](list) != 2 {
		t.Fatalf("the outputs for the new series are %v", list)
	}
	if got := why(receiver.recv(1, sent[1])); got != WhyOld {
		t.Fatalf("a late batch of the previous series was ignored for %q", got)
	}
}

func TestOwnMetadataIsUnpackedOnlyForAPeerThatNeedsIt(t *testing.T) {
	body := protocol.CastBody{Count: 2, Meta: []protocol.Tag{{Key: protocol.OwnMetaKey, Value: "1"}}}
	body.Payload = batch.AppendWithPairs(nil, string(batch.PackPairs(map[string]string{"k": "v"})), []byte("a"))
	body.Payload = batch.AppendWithPairs(body.Payload, "", []byte("b"))
	singles := []protocol.Body{
		protocol.CastBody{Payload: []byte("a"), Meta: []protocol.Tag{{Key: "k", Value: "v"}}},
		protocol.CastBody{Payload: []byte("b"), Meta: []protocol.Tag{}},
	}
	for version, want := range map[uint16][]protocol.Body{
		protocol.VersionGroups: singles, protocol.VersionBatches: singles, protocol.VersionOwnMeta: {body},
	} {
		o := newSingle(t, Default())
		o.step(func(out *protocol.Out) { o.tree.NeighborUp(o.now, 1, idOf("b"), version, out) })
		o.step(func(out *protocol.Out) { o.tree.Publish(o.now, topic, body, out) })
		var got []protocol.Body
		for _, m := range sends[protocol.Gossip](o.out) {
			got = append(got, m.Body)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("version %d got %v, want %v", version, got, want)
		}
	}
}
