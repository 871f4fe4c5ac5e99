package buckets

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/api"
)

func TestEntriesEndWithTheirHolderOrAtTheirTime(t *testing.T) {
	now, h := time.Unix(1000, 0), newHoldings()
	h.hold("a", holding{holder: 1, bytes: 10}, time.Time{})
	h.hold("b", holding{holder: 1, bytes: 10}, time.Time{})
	h.hold("c", holding{bytes: 10}, now.Add(time.Minute))
	h.hold("b", holding{holder: 2, bytes: 20}, time.Time{}) // another application has written it
	if got := h.expired(now); got != nil {
		t.Errorf("expired early: %v", got)
	}
	want(t, h.expired(now.Add(time.Minute)), "c")
	want(t, h.end(1), "a")
	h.release("b")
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
