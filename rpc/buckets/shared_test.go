package buckets

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// concurrent makes node b write a key that it has not seen before.
func concurrent(s *Service, w protocol.WriteShared) {
	b := overlaytest.NewSharedStore(overlaytest.SharedDefaults(), overlaytest.ID(2))
	b.Write(time.Now(), &w)
	e, _ := b.Update(w.Key)
	s.mesh.(*overlaytest.Mesh).Merge(&e)
	synctest.Wait()
}

func putInto(t *testing.T, s *Service, r *starlingv1.PutEntryRequest, refused string) {
	t.Helper()
	_, err := s.PutEntry(t.Context(), r)
	if (err == nil) != (refused == "") || err != nil && !strings.Contains(err.Error(), refused) {
		t.Fatalf("%v; want the error %q", err, refused)
	}
}

func list(t *testing.T, s *Service, bucket string) *starlingv1.ListEntriesResponse {
	t.Helper()
	out, err := s.ListEntries(t.Context(), &starlingv1.ListEntriesRequest{Bucket: bucket})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestTheLastWriterWins(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "dark", Value: text("on"), Policy: "lww"}, "")
		time.Sleep(time.Hour)
		want(t, keysOf(t, s, "flags"), "a dark on")
		concurrent(s, protocol.WriteShared{Key: "flags/dark", Value: "\x00off"})
		want(t, keysOf(t, s, "flags"), "b dark off")
		if lost := list(t, s, "flags").GetLost(); len(lost) != 1 || lost[0].GetNode() != "a" || string(lost[0].GetValue().GetData()) != "on" {
			t.Errorf("lost: %v", lost)
		}
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "dark", Value: text("auto")}, "")
		if out := list(t, s, "flags"); len(out.GetLost()) > 0 || len(out.GetEntries()) != 1 {
			t.Errorf("after the next write: %v", out)
		}
		if err := s.NewHolder(0).Delete("flags", "dark", func(*api.Error) {}); err != nil {
			t.Fatal(err)
		}
		want(t, keysOf(t, s, "flags"))
	})
}

func TestAnApplicationMergesSiblings(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "42", Value: text("milk"), Policy: "siblings"}, "")
		concurrent(s, protocol.WriteShared{Key: "carts/42", Value: "\x00bread", Op: protocol.SharedMerge})
		both := list(t, s, "carts").GetEntries()
		if len(both) != 2 {
			t.Fatal(both)
		}
		merged := &starlingv1.PutEntryRequest{Bucket: "carts", Key: "42", Value: text("milk, bread")}
		putInto(t, s, merged, "list its entries")
		merged.Context = "x"
		putInto(t, s, merged, "context is invalid")
		merged.Context = both[0].GetContext()
		putInto(t, s, merged, "")
		want(t, keysOf(t, s, "carts"), "a 42 milk, bread")
		merged.Value = text("eggs") // of another application that has not read the merged value
		putInto(t, s, merged, "")
		if got := keysOf(t, s, "carts"); len(got) != 2 {
			t.Errorf("a value that nobody has read was replaced: %q", got)
		}
	})
}

func TestACounterHasAllAdditions(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		concurrent(s, protocol.WriteShared{Key: "visits/today", Op: protocol.SharedAdd, Add: 5})
		out, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "visits", Key: "today", Add: 2})
		if err != nil || out.GetSum() != 7 {
			t.Errorf("%v %v", out, err)
		}
		want(t, keysOf(t, s, "visits"), " today 7")
		if _, err := s.DeleteEntry(t.Context(), &starlingv1.DeleteEntryRequest{Bucket: "visits", Key: "today"}); err != nil {
			t.Fatal(err)
		}
		want(t, keysOf(t, s, "visits"))
	})
}

// A client waits until its mirror has the sequence. The mirror must then show at least the sum.
func TestTheSequenceOfAnAdditionCoversItsSum(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		const key = "visits/today"
		other := overlaytest.NewSharedStore(overlaytest.SharedDefaults(), overlaytest.ID(2))
		for range 5000 {
			other.Write(time.Now(), &protocol.WriteShared{Key: key, Op: protocol.SharedAdd, Add: 1})
			e, _ := other.Update(key)
			go s.mesh.(*overlaytest.Mesh).Merge(&e)
			out, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "visits", Key: "today", Add: 1})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond) // both additions have arrived, and the limit of writes is kept
			isLatest := out.GetSum() == s.store.Get("visits", "today").Entries[0].Sum
			if latest := s.sequenceOf("visits", "today"); isLatest && out.GetSequence() != latest {
				t.Fatalf("the sum %d came with the sequence %d, want %d", out.GetSum(), out.GetSequence(), latest)
			}
		}
	})
}

func TestSharedEntriesExpire(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "offers", Key: "a", Value: text("1"), Policy: "lww", Keep: "2h"}, "")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "a", Value: text("1"), Policy: "siblings", Keep: "2h"}, "")
		add := func(want int64) {
			t.Helper()
			out, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "visits", Key: "a", Add: 1, Keep: "2h"})
			if err != nil || out.GetSum() != want {
				t.Errorf("%v %v, want %d", out, err, want)
			}
		}
		add(1)
		time.Sleep(time.Hour)
		add(2) // it expires later now
		want(t, keysOf(t, s, "offers"), "a a 1")
		time.Sleep(time.Hour)
		want(t, keysOf(t, s, "offers"))
		want(t, keysOf(t, s, "carts"))
		want(t, keysOf(t, s, "visits"), " a 2")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "a", Value: text("2"), Policy: "siblings"}, "") // without a context
		want(t, keysOf(t, s, "carts"), "a a 2")
		time.Sleep(time.Hour)
		want(t, keysOf(t, s, "visits"))
		add(1)
	})
}

// With siblings and one key for each element, a bucket is a set in which an addition wins over a removal at the same time.
func TestAnAdditionWinsOverARemovalAtTheSameTime(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		element := &starlingv1.PutEntryRequest{Bucket: "members", Key: "ada", Value: text("in"), Policy: "siblings"}
		putInto(t, s, element, "")
		seen, _ := parseContext("members/ada", list(t, s, "members").GetEntries()[0].GetContext())
		b := overlaytest.NewSharedStore(overlaytest.SharedDefaults(), overlaytest.ID(2))
		b.Write(time.Now(), &protocol.WriteShared{Key: "members/ada", Op: protocol.SharedRemove, Seen: seen})
		putInto(t, s, element, "") // node a adds it again before it receives the removal
		removal, _ := b.Update("members/ada")
		s.mesh.(*overlaytest.Mesh).Merge(&removal)
		synctest.Wait()
		want(t, keysOf(t, s, "members"), "a ada in")
	})
}

func TestTwoNodesAddTheSameElement(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		element := &starlingv1.PutEntryRequest{Bucket: "members", Key: "ada", Value: text("in"), Policy: "siblings", Keep: "1h"}
		putInto(t, s, element, "")
		in, _ := s.checkPut(0, "members", "ada", text("in"))
		concurrent(s, protocol.WriteShared{Key: "members/ada", Op: protocol.SharedMerge, Value: in.Value, Keep: 2 * time.Hour})
		if got := list(t, s, "members").GetEntries(); len(got) != 1 || time.Until(got[0].GetExpires().AsTime()).Round(time.Minute) != 2*time.Hour {
			t.Errorf("the set has %v", got)
		}
		putInto(t, s, element, "") // replaces both
		if got := list(t, s, "members").GetEntries(); len(got) != 1 || time.Until(got[0].GetExpires().AsTime()).Round(time.Minute) != time.Hour {
			t.Errorf("then it has %v", got)
		}
		element.Value = text("out")
		putInto(t, s, element, "with their context")
	})
}

// The value of key a that has lost expires, and is no conflict any more. The value of key b that has won expires, so the key is gone. Its other
// value had no expiry, and its writer must be able to learn that it has lost.
func TestOnlyAValueThatHasNotExpiredIsReportedAsLost(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		expect := func(conflicts, lost int, entries ...string) {
			t.Helper()
			if lines, _ := conflictsOf(t, s, "flags"); len(lines) != conflicts || len(list(t, s, "flags").GetLost()) != lost {
				t.Errorf("conflicts: %q, and lost: %v", lines, list(t, s, "flags").GetLost())
			}
			want(t, keysOf(t, s, "flags"), entries...)
		}
		flag := &starlingv1.PutEntryRequest{Bucket: "flags", Key: "a", Value: text("on"), Policy: "lww", Keep: "1h"}
		putInto(t, s, flag, "")
		flag.Key, flag.Keep = "b", ""
		putInto(t, s, flag, "")
		time.Sleep(time.Second)
		concurrent(s, protocol.WriteShared{Key: "flags/a", Value: "\x00off"})
		concurrent(s, protocol.WriteShared{Key: "flags/b", Value: "\x00off", Keep: time.Hour})
		expect(2, 2, "b a off", "b b off")
		time.Sleep(time.Hour)
		expect(1, 1, "b a off")
		lines, _ := conflictsOf(t, s, "flags")
		want(t, lines, "flags/b lww false b= a=on")
	})
}

func TestABucketHasOnePolicy(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "a", Value: text("1"), Policy: "lww"}, "")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "online", Key: "a", Value: text("1"), Policy: "owned"}, "")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "b", Value: text("1"), Policy: "siblings"}, "have the policy lww, not siblings")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "online", Key: "b", Value: text("1"), Policy: "lww"}, "have the policy owned, not lww")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "b", Value: text("1"), Keep: "-1s"}, "keep is -1s; it must be greater than 0")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "x", Key: "b", Value: text("1"), Policy: "LWW"}, "does not exist")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "x", Key: "b", Value: text("1"), Policy: "counter"}, "add a number instead")
		if err := s.NewHolder(0).Put("flags", "b", text("1"), nil); err == nil || !strings.Contains(err.Error(), "have the policy lww, not owned") {
			t.Error(err)
		}
		if _, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "flags", Key: "a"}); err == nil {
			t.Error("added to a value")
		}
	})
}

// Both sides of a partition have written the first entries of a bucket.
func TestEachKeyKeepsItsPolicyInABucketWithSeveral(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		h := s.NewHolder(0)
		must := func(err *api.Error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		ignore := func(*api.Error) {}
		must(h.Put("mixed", "owned", text("1"), ignore))
		concurrent(s, protocol.WriteShared{Key: "mixed/counter", Op: protocol.SharedAdd, Add: 1})
		concurrent(s, protocol.WriteShared{Key: "mixed/lww", Value: "\x001"})
		concurrent(s, protocol.WriteShared{Key: "mixed/siblings", Op: protocol.SharedMerge, Value: "\x001"})

		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "mixed", Key: "counter", Value: text("50")}, "add a number instead")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "mixed", Key: "siblings", Value: text("2")}, "with their context")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "mixed", Key: "lww", Value: text("2")}, "")
		must(h.Put("mixed", "owned", text("2"), ignore))
		for _, key := range []string{"counter", "new"} {
			if _, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "mixed", Key: key, Add: 1}); err != nil {
				t.Errorf("add to %s: %v", key, err)
			}
		}
		want(t, keysOf(t, s, "mixed"), " counter 2", "a lww 2", " new 1", "a owned 2", "b siblings 1")
		for _, key := range []string{"counter", "new", "owned", "siblings"} {
			must(h.Delete("mixed", key, ignore))
		}
		want(t, keysOf(t, s, "mixed"), "a lww 2")

		// One key has two policies. Each deletion removes one of its entries.
		for _, left := range []struct {
			deleter *Holder
			entry   string
		}{{h, "b key shared"}, {s.NewHolder(0), "a key held"}} {
			bucket := fmt.Sprint("both-", left.deleter.id)
			must(h.Put(bucket, "key", text("held"), ignore))
			concurrent(s, protocol.WriteShared{Key: bucket + "/key", Value: "\x00shared"})
			must(left.deleter.Delete(bucket, "key", ignore))
			want(t, keysOf(t, s, bucket), left.entry)
		}
	})
}

func TestTheContextOfAnotherKeyReplacesNothing(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "a", Value: text("milk"), Policy: "siblings"}, "")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "b", Value: text("bread")}, "")
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "lists", Key: "a", Value: text("eggs"), Policy: "siblings"}, "")
		for _, other := range []*starlingv1.Entry{list(t, s, "carts").GetEntries()[1], list(t, s, "lists").GetEntries()[0]} {
			putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "carts", Key: "a", Value: text("tea"), Context: other.GetContext()}, "belongs to another key")
		}
		want(t, keysOf(t, s, "carts"), "a a milk", "a b bread")
	})
}

func TestACounterStopsAtItsLimitInsteadOfChangingItsSign(t *testing.T) {
	for _, limit := range []int64{math.MaxInt64, math.MinInt64} {
		withEntries(t, func(t *testing.T, s *Service) {
			add := func(n int64) (int64, error) {
				out, err := s.AddToEntry(t.Context(), &starlingv1.AddToEntryRequest{Bucket: "sums", Key: "a", Add: n})
				return out.GetSum(), err
			}
			step := int64(cmp.Compare(limit, 0))
			if _, err := add(step); err != nil {
				t.Fatal(err)
			}
			concurrent(s, protocol.WriteShared{Key: "sums/a", Op: protocol.SharedAdd, Add: limit})
			want(t, keysOf(t, s, "sums"), fmt.Sprint(" a ", limit))
			if sum, err := add(step); err == nil {
				t.Errorf("an addition beyond %d returned %d", limit, sum)
			}
			if sum, err := add(-3 * step); err != nil || sum != limit-2*step {
				t.Errorf("an addition toward 0 returned %d, %v; want %d", sum, err, limit-2*step)
			}
		})
	}
}

func TestAValueThatIsNamedJSONMustBeJSON(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		for _, mediaType := range []string{"application/json", "Application/JSON; charset=utf-8", "application/geo+json"} {
			for value, refused := range map[string]string{"{bad": "is not valid JSON", "false": ""} {
				json := text(value)
				json.ContentType = mediaType
				putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "a", Value: json}, refused)
			}
		}
	})
}

func TestAUserCannotKeepOthersFromWritingSettings(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		write := func(uid uint32, key string) api.Reason {
			_, err := s.PutEntry(api.WithUser(t.Context(), uid), &starlingv1.PutEntryRequest{
				Bucket: "settings", Key: key, Value: text(strings.Repeat("v", 60_000)), Policy: "lww",
			})
			return reason(t, err)
		}
		written := 0
		for refused := api.Reason(""); refused != api.StateFull && written < 1000; written++ {
			if refused = write(1, fmt.Sprint(written)); refused == api.WritesTooFast {
				time.Sleep(time.Second)
			}
		}
		if refused := write(2, "another"); refused != "" || written < 400 {
			t.Errorf("after %d settings of one user, another user cannot write one: %s", written, refused)
		}
	})
}
