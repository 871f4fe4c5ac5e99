package wire

import (
	"crypto/sha256"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// If a field is missing in the signed text, a node that forwards the statement can change the field.
func TestTheSignatureIncludesEveryField(t *testing.T) {
	for _, s := range []protocol.Statement{
		&protocol.Entry{ID: peer.ID{1}}, &protocol.Opinion{Accused: peer.ID{1}, Author: peer.ID{2}}, &protocol.Tombstone{ID: peer.ID{1}}, &protocol.StateHead{},
	} {
		before, err := appendText(nil, s)
		if err != nil {
			t.Fatal(err)
		}
		typ := reflect.TypeOf(s).Elem()
		for i := range typ.NumField() {
			if name := typ.Field(i).Name; name == "Signed" || name == "Proof" {
				continue
			}
			changed := reflect.New(typ)
			changed.Elem().Set(reflect.ValueOf(s).Elem())
			switch f := changed.Elem().Field(i); f.Kind() {
			case reflect.Array:
				f.Index(5).SetUint(1)
			case reflect.String:
				f.SetString("x")
			case reflect.Bool:
				f.SetBool(true)
			case reflect.Slice:
				f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			case reflect.Struct:
				f.Field(0).SetUint(1)
			default:
				f.SetUint(1)
			}
			after, err := appendText(nil, changed.Interface().(protocol.Statement))
			if err != nil || string(after) == string(before) {
				t.Errorf("the text of a %s does not depend on %s (%v)", typ.Name(), typ.Field(i).Name, err)
			}
		}
	}
}

// signAll returns a proof that shows only the author.
func signAll(author peer.ID) func([]byte) protocol.Proof {
	return func([]byte) protocol.Proof {
		return protocol.Proof(author[:]) + protocol.Proof(make([]byte, protocol.ProofLen-peer.IDLen))
	}
}

func verify(_ []byte, p protocol.Proof) peer.ID { return peer.ID([]byte(p[:peer.IDLen])) }

func TestEachStatementInAMessageNeedsItsAuthor(t *testing.T) {
	self, other := peer.ID{1}, peer.ID{2}
	record := func(entry, down, opinion, tombstone peer.ID) protocol.Record {
		e := &protocol.Entry{ID: self, Name: "n", Started: 5, Incarnation: 7}
		o := protocol.Opinion{Accused: self, Author: other}
		d, tomb := &protocol.Tombstone{ID: self, Name: "n", Started: 5, Incarnation: 6}, &protocol.Tombstone{ID: other}
		Sign(e, signAll(entry))
		Sign(d, signAll(down))
		Sign(&o, signAll(opinion))
		Sign(tomb, signAll(tombstone))
		return protocol.Record{Entry: e, Down: 6, DownProof: d.Proof, Opinions: []protocol.Opinion{o}, Tombstone: tomb}
	}
	nobody := peer.ID{}
	for what, c := range map[string]struct {
		record protocol.Record
		valid  bool
	}{
		"all are valid":                        {record(self, self, other, self), true},
		"the entry is of another node":         {record(other, self, other, self), false},
		"nobody has signed that it is down":    {record(self, nobody, other, self), false},
		"the opinion is of the accused":        {record(self, self, self, self), false},
		"nobody has signed the tombstone":      {record(self, self, other, nobody), false},
		"a record without entry and signature": {protocol.Record{Tombstone: &protocol.Tombstone{ID: self}}, false},
	} {
		for _, m := range []protocol.Message{
			protocol.SyncRecords{Records: []protocol.Record{record(self, self, other, self), c.record}},
			protocol.Gossip{Body: protocol.DirectoryBody{Records: []protocol.Record{c.record}}},
		} {
			err := Check(m, verify)
			var forged *Error
			if c.valid != (err == nil) || err != nil && (!errors.As(err, &forged) || forged.Why != BadSignature) {
				t.Errorf("%s: %T: %v", what, m, err)
			}
		}
	}
}

// A member forwards entries of another one. The signature of their owner must include everything that it can change.
func TestEntriesNeedTheSignatureOfTheirOwner(t *testing.T) {
	owner, other := peer.ID{1}, peer.ID{2}
	entries := []protocol.StateEntry{{Key: "a", Value: "1", Version: 4}, {Key: "b", Version: 5}}
	update := protocol.StateUpdate{Incarnation: 7, After: 3, Version: 6, Put: entries, Delete: []string{"c", "d"}, Entries: protocol.HashEntries(entries)}
	head := update.Head()
	Sign(head, func(text []byte) protocol.Proof { return hashProof(owner, text) })
	update.Proof = head.Proof
	check := func(what string, valid bool, m protocol.Message) {
		t.Helper()
		err := Check(m, func(text []byte, p protocol.Proof) peer.ID {
			if id := peer.ID([]byte(p[:peer.IDLen])); p == hashProof(id, text) {
				return id
			}
			return peer.ID{}
		})
		if valid != (err == nil) {
			t.Errorf("%s: %v", what, err)
		}
	}
	updates := map[string]func(u *protocol.StateUpdate){
		"":                       func(*protocol.StateUpdate) {},
		"another value":          func(u *protocol.StateUpdate) { u.Put[0].Value = "2" },
		"another key":            func(u *protocol.StateUpdate) { u.Put[0].Key = "aa" },
		"one entry less":         func(u *protocol.StateUpdate) { u.Put = u.Put[1:] },
		"one deletion less":      func(u *protocol.StateUpdate) { u.Delete = u.Delete[1:] },
		"other deletions":        func(u *protocol.StateUpdate) { u.Delete = []string{"cd"} },
		"another version":        func(u *protocol.StateUpdate) { u.Version++ },
		"an earlier base":        func(u *protocol.StateUpdate) { u.After-- },
		"another incarnation":    func(u *protocol.StateUpdate) { u.Incarnation++ },
		"another list":           func(u *protocol.StateUpdate) { u.Entries[0]++ },
		"no signature":           func(u *protocol.StateUpdate) { u.Proof = "" },
		"entries, but no change": func(u *protocol.StateUpdate) { u.Version, u.Proof = u.After, "" },
	}
	for what, change := range updates {
		u := update
		u.Put = slices.Clone(entries)
		change(&u)
		check("an update with "+what, what == "", protocol.Gossip{ID: protocol.MsgID{Origin: owner}, Body: u})
	}
	check("an update of another node", false, protocol.Gossip{ID: protocol.MsgID{Origin: other}, Body: update})
	check("an update with settings", true, protocol.Gossip{ID: protocol.MsgID{Origin: other}, Body: protocol.StateUpdate{After: 3, Version: 3, Shared: []protocol.SharedEntry{{}}}})
	check("a replica", true, protocol.StateReplicas{Replicas: []protocol.StateReplica{{Head: *head, Owner: owner, Put: entries}}})
	check("a replica without an entry", false, protocol.StateReplicas{Replicas: []protocol.StateReplica{{Head: *head, Owner: owner, Put: entries[1:]}}})
	check("a replica of another node", false, protocol.StateReplicas{Replicas: []protocol.StateReplica{{Head: *head, Owner: other, Put: entries}}})
	check("a part of a replica", true, protocol.StateReplicas{Replicas: []protocol.StateReplica{{Head: *head, Owner: owner, Base: 4, Put: entries[1:]}}})

	for _, signedIn := range []string{"", "shop"} {
		Sign(head.In(signedIn), func(text []byte) protocol.Proof { return hashProof(owner, text) })
		update.Proof = head.Proof
		for _, group := range []string{"", "shop", "chat"} {
			what := " of @" + signedIn + " in @" + group
			check("an update"+what, group == signedIn, protocol.GroupUpdate{Group: group, Origin: owner, Update: update})
			check("a replica"+what, group == signedIn, protocol.StateReplicas{Group: group, Replicas: []protocol.StateReplica{{Head: *head, Owner: owner, Put: entries}}})
		}
	}
}

// hashProof returns a proof that shows the author and depends on the text.
func hashProof(author peer.ID, text []byte) protocol.Proof {
	sum := sha256.Sum256(text)
	return protocol.Proof(author[:]) + protocol.Proof(sum[:]) + protocol.Proof(make([]byte, protocol.ProofLen-peer.IDLen-len(sum)))
}

// A statement that is too large for a message must not end the node.
func TestAStatementThatIsTooLargeStaysUnsigned(t *testing.T) {
	e := &protocol.Entry{ID: peer.ID{1}, Groups: make([]string, protocol.MaxGroups+1)}
	if Sign(e, signAll(e.ID)); e.Signed != "" {
		t.Error("it is signed")
	}
}
