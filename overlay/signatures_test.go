package overlay

import (
	"encoding/binary"
	"testing"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func newKey(t testing.TB) *keys.Node {
	t.Helper()
	k, err := keys.NewNode()
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// A signature is valid for one text only, also when it is remembered.
func TestASignatureIsValidForOneText(t *testing.T) {
	a, b := newKey(t), newKey(t)
	var s signatures
	for range 2 {
		for _, k := range []*keys.Node{a, b} {
			if who := s.verify([]byte("text"), k.Sign([]byte("text"))); who != k.ID {
				t.Errorf("a valid signature is of %v, want %v", who, k.ID)
			}
		}
		mixed := a.Sign([]byte("text"))[:protocol.KeyLen] + b.Sign([]byte("text"))[protocol.KeyLen:]
		for what, who := range map[string]peer.ID{
			"another text":                s.verify([]byte("Text"), a.Sign([]byte("text"))),
			"the key of another node":     s.verify([]byte("text"), mixed),
			"a proof of the wrong length": s.verify([]byte("text"), "short"),
		} {
			if !who.IsZero() {
				t.Errorf("%s: the signature is accepted as one of %v", what, who)
			}
		}
	}
	if n := len(s.recent); n != 2 {
		t.Errorf("%d signatures are remembered, want the 2 valid ones", n)
	}
}

func TestTheNumberOfRememberedSignaturesHasALimit(t *testing.T) {
	var s signatures
	k := newKey(t)
	s.verify([]byte("first"), k.Sign([]byte("first")))
	for i := range uint64(signaturesMax) {
		s.recent[signatureKey(binary.BigEndian.AppendUint64(make([]byte, 8), i))] = struct{}{}
		if len(s.recent) >= signaturesMax/2 {
			s.verify([]byte("first"), k.Sign([]byte("first")))
			s.verify(binary.BigEndian.AppendUint64(nil, i), k.Sign(binary.BigEndian.AppendUint64(nil, i)))
		}
	}
	if n := len(s.recent) + len(s.older); n > signaturesMax {
		t.Errorf("%d signatures are remembered, at most %d", n, signaturesMax)
	}
}

// BenchmarkCheck checks a signed entry in a received message, as each node does for each member.
func BenchmarkCheck(b *testing.B) {
	k := newKey(b)
	const members = 1000
	messages := make([]protocol.Message, members)
	for i := range messages {
		e := protocol.Entry{
			ID: k.ID, Name: "orders-7d9f8b6c5-x2x9z", Started: 1_700_000_000_000, Incarnation: 1_700_000_000_000, Version: uint64(i + 1),
			Addrs: []string{"10.0.12.34:7827"}, Zone: "eu-central-1a", Handlers: []string{"cache/flush", "orders/get"}, Streams: 1, VersionMin: 2, VersionMax: 2,
		}
		wire.Sign(&e, k.Sign)
		messages[i] = protocol.SyncRecords{Records: []protocol.Record{{Entry: &e}}}
		if i == 0 {
			b.Logf("the entry has %d bytes, of which the proof is %d", len(e.Signed), protocol.ProofLen)
		}
	}
	check := func(b *testing.B, s *signatures, i int) {
		if err := wire.Check(messages[i%members], s.verify); err != nil {
			b.Fatal(err)
		}
	}
	b.Run("new", func(b *testing.B) {
		var s signatures
		for i := 0; b.Loop(); i++ {
			if i%members == 0 {
				s = signatures{}
			}
			check(b, &s, i)
		}
	})
	b.Run("known", func(b *testing.B) {
		var s signatures
		for i := range messages {
			check(b, &s, i)
		}
		for i := 0; b.Loop(); i++ {
			check(b, &s, i)
		}
	})
}
