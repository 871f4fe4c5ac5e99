package directory

import (
	"reflect"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// If a field of an entry is missing in Equal or in the hash, a change of the field never reaches other nodes.
func TestEqualAndHashIncludeAllFieldsOfAnEntry(t *testing.T) {
	base := protocol.Entry{ID: idOf(1), Name: "a", Started: 5, Incarnation: 6}
	typ := reflect.TypeFor[protocol.Entry]()
	for i := range typ.NumField() {
		other := base
		switch f := reflect.ValueOf(&other).Elem().Field(i); f.Kind() {
		case reflect.Array:
			f.Index(0).SetUint(f.Index(0).Uint() ^ 1)
		case reflect.String:
			f.SetString(f.String() + "x")
		case reflect.Bool:
			f.SetBool(!f.Bool())
		case reflect.Slice:
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
		case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
			f.SetUint(f.Uint() + 1)
		case reflect.Struct:
			f.Field(0).SetUint(1)
		default:
			t.Fatalf("%s: this test does not know how to change a %v", typ.Field(i).Name, f.Kind())
		}
		if base.Equal(&other) || other.Equal(&base) {
			t.Errorf("Equal ignores %s", typ.Field(i).Name)
		}
		// The hash must not change between releases, so it lacks the newer fields. Version changes with them.
		isNewer := typ.Field(i).Name == "Addresses" || typ.Field(i).Name == "Condition"
		if hashEntry(&base) == hashEntry(&other) && !isNewer {
			t.Errorf("hash.Entry ignores %s", typ.Field(i).Name)
		}
	}
	if same := base; !base.Equal(&same) {
		t.Error("Equal returns false for a copy")
	}
}

// Nodes of different releases compare these hashes, so a change would make them exchange their lists forever.
func TestTheHashesNeverChange(t *testing.T) {
	e := member(1).Entry
	e.Tags = []protocol.Tag{{Key: "k", Value: "v"}}
	got := hashEntry(e) + hashEntry(&protocol.Entry{Signed: "x"}) + hashOpinion(&protocol.Opinion{Accused: e.ID}) +
		hashDown(e.ID, 0) + hashDown(e.ID, 1) + hashRank(e.ID, 1, idOf(2)) + uint64(bucketOf(e.ID))
	if want := uint64(0xbf447e53eb480887); got != want {
		t.Errorf("their sum is %#x, want %#x", got, want)
	}
}
