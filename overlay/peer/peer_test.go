package peer

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

// Lists on the wire have this order.
func TestIDsAreInTheOrderOfTheirBytes(t *testing.T) {
	ids := []ID{{}}
	for i := range IDLen {
		var low, high ID
		low[i], high[i] = 1, 0x80
		ids = append(ids, low, high)
	}
	for _, a := range ids {
		for _, b := range ids {
			if got, want := a.Compare(b), bytes.Compare(a[:], b[:]); got != want {
				t.Errorf("%v compared with %v is %d, want %d", a, b, got, want)
			}
		}
	}
}

func TestParseReturnsTheIDOfAString(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var id ID
		copy(id[:], rapid.SliceOfN(rapid.Byte(), IDLen, IDLen).Draw(t, "id"))
		got, err := Parse(id.String())
		if err != nil || got != id {
			t.Fatalf("Parse(%q) = %v, %v", id.String(), got, err)
		}
	})
}

func TestParseRejectsInvalidIDs(t *testing.T) {
	for _, text := range []string{"", "ab", "zz" + ID{}.String()[2:], ID{}.String() + "00"} {
		if _, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) returned no error", text)
		}
	}
}

// The results must equal those of a Go map.
func TestMapIteratesInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m Map[int]
		model := map[ID]int{}
		key := rapid.Custom(func(t *rapid.T) ID { return ID{rapid.ByteRange(0, 20).Draw(t, "key")} })
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			id := key.Draw(t, "id")
			if rapid.Bool().Draw(t, "put") {
				v := rapid.Int().Draw(t, "v")
				m.Put(id, v)
				model[id] = v
			} else {
				_, had := model[id]
				if m.Delete(id) != had {
					t.Fatalf("Delete(%v) returned a wrong result", id)
				}
				delete(model, id)
			}
		}
		if m.Len() != len(model) {
			t.Fatalf("len %d, want %d", m.Len(), len(model))
		}
		if !slices.IsSortedFunc(m.Keys(), ID.Compare) {
			t.Fatal("the keys are not sorted")
		}
		for id, v := range m.All() {
			if model[id] != v {
				t.Fatalf("%v = %d, want %d", id, v, model[id])
			}
		}
	})
}

func TestAddAndRemoveReportChanges(t *testing.T) {
	a, b := ID{1}, ID{2}
	var s Set
	if !s.Add(b) || !s.Add(a) || s.Add(a) || s.Len() != 2 || !slices.Equal(s.IDs(), []ID{a, b}) {
		t.Fatalf("the set has %v", s.IDs())
	}
	if !s.Remove(a) || s.Remove(a) || s.Has(a) || !s.Has(b) {
		t.Fatalf("after removing %v the set has %v", a, s.IDs())
	}
}
