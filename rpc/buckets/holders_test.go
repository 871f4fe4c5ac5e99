package buckets

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestEntriesEndWithTheirHolderOrAtTheirTime(t *testing.T) {
	now, h := time.Unix(1000, 0), newHoldings()
	h.hold("a", &holding{holder: 1})
	h.hold("b", &holding{holder: 1})
	h.hold("c", &holding{until: now.Add(time.Minute)})
	h.hold("b", &holding{holder: 2, value: "other"}) // another application holds it too
	if got := h.expired(now); got != nil {
		t.Errorf("expired early: %v", got)
	}
	want(t, h.expired(now.Add(time.Minute)), "c")
	h.delete(0, "b")
	want(t, h.end(1), "a")
	want(t, h.end(2))
	if h.total != 0 || len(h.entries)+len(h.of)+len(h.bytes)+h.expiry.Len() != 0 {
		t.Errorf("something is left: %+v", h)
	}
}

func TestAnApplicationDeletesOnlyItsOwnEntry(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		old, replacement := s.NewHolder(1), s.NewHolder(1)
		done := func(err *api.Error) {
			if err != nil {
				t.Error(err)
			}
		}
		for _, h := range []*Holder{old, replacement} {
			if err := h.Put("services", "price", text("address"), done); err != nil {
				t.Fatal(err)
			}
		}
		for _, step := range []struct {
			h    *Holder
			want []string
		}{{old, []string{"a price address"}}, {replacement, nil}} {
			if err := step.h.Delete("services", "price", done); err != nil {
				t.Fatal(err)
			}
			want(t, keysOf(t, s, "services"), step.want...)
		}
	})
}

func TestASessionThatHasEndedCannotWrite(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		h := s.NewHolder(1)
		h.Close()
		err := h.Put("online", "user:1", text("web"), func(*api.Error) { t.Error("the entry was written") })
		if reason(t, orNil(err)) != api.ShuttingDown {
			t.Errorf("got %v", err)
		}
		want(t, keysOf(t, s, "online"))
	})
}

func TestAKeyStaysUntilAllItsHoldersHaveEnded(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		tabs := []*Holder{s.NewHolder(0), s.NewHolder(0), s.NewHolder(0)}
		for i, h := range tabs {
			if err := h.Put("online", "user", text(fmt.Sprint("tab-", i)), func(*api.Error) {}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.PutEntry(api.WithUser(t.Context(), 0), &starlingv1.PutEntryRequest{Bucket: "online", Key: "user", Value: text("http"), Keep: "10s", Policy: "owned"}); err != nil {
			t.Fatal(err)
		}
		tabs[1].Close()
		want(t, keysOf(t, s, "online"), "a user http")
		time.Sleep(10 * time.Second)
		synctest.Wait()
		want(t, keysOf(t, s, "online"), "a user tab-2")
		if err := tabs[2].Delete("online", "user", func(*api.Error) {}); err != nil {
			t.Fatal(err)
		}
		want(t, keysOf(t, s, "online"), "a user tab-0")
		tabs[0].Close()
		want(t, keysOf(t, s, "online"))
	})
}

func TestARefusedValueDoesNotReplaceTheEarlierOne(t *testing.T) {
	h := newHoldings()
	first, refused := &holding{holder: 1, value: "first", write: 1}, &holding{holder: 1, value: "refused", write: 3}
	h.hold("k", first)
	h.hold("k", &holding{holder: 2, value: "second", write: 2})
	h.hold("k", refused)
	h.refused("k", refused, first)
	want(t, []string{h.current("k").Value}, "second")
	h.end(2)
	want(t, []string{h.current("k").Value}, "first")
}
