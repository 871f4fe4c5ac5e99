package wire

import (
	"fmt"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Nodes sign what they state about members and about their own entries. PROTOCOL.md specifies the signed text. This package has no keys:
// its caller signs and verifies.

// appendText appends the text that the author of a statement signs. Each type has its own first words, so that no statement
// can be used as another one.
func appendText(b []byte, s protocol.Statement) ([]byte, error) {
	switch s.(type) {
	case *protocol.Entry:
		b = append(b, "starling entry 1 "...)
	case *protocol.Opinion:
		b = append(b, "starling opinion 1 "...)
	case *protocol.Tombstone:
		b = append(b, "starling tombstone 1 "...)
	case *protocol.StateHead:
		b = append(b, "starling state 1 "...)
	case *protocol.GroupHead:
		b = append(b, "starling group 1 "...)
	default:
		panic(fmt.Sprintf("statement: unknown type %T", s))
	}
	return AppendStatement(b, s) //nolint:wrapcheck // it describes itself
}

// Sign signs a statement. sign returns the proof for a text. A statement that does not fit into a message stays unsigned.
func Sign(s protocol.Statement, sign func(text []byte) protocol.Proof) {
	if e, ok := s.(*protocol.Entry); ok {
		e.Signed = ""
	}
	text, err := appendText(nil, s)
	if err != nil {
		return // sending it fails too, and is logged
	}
	proof := sign(text)
	switch s := s.(type) {
	case *protocol.Entry:
		encoded, _ := AppendStatement(nil, s)
		s.Signed = string(proof) + string(encoded)
	case *protocol.Opinion:
		s.Proof = proof
	case *protocol.Tombstone:
		s.Proof = proof
	case *protocol.StateHead:
		s.Proof = proof
	case *protocol.GroupHead:
		s.Head.Proof = proof
	}
}

// Verify returns the ID of the node that has signed a text, or the zero ID if the signature is invalid. text is valid until
// Verify returns.
type Verify func(text []byte, proof protocol.Proof) peer.ID

// Check returns an error if a message has a statement without a valid signature of its author. A correct node checks each
// statement before it forwards it, so the sender of such a message is not a correct node.
func Check(m protocol.Message, verify Verify) error {
	c := checker{verify: verify}
	forged := c.forgedEntries(m)
	for _, r := range protocol.RecordsOf(m) {
		if forged == "" {
			forged = c.forged(&r)
		}
	}
	if forged == "" {
		return nil
	}
	return &Error{Why: BadSignature, Frame: Type(m), Text: forged + " has no valid signature of its author"}
}

type checker struct {
	verify Verify
	text   []byte // reused
}

// author returns the author of a statement, or the zero ID if the signature is invalid.
func (c *checker) author(s protocol.Statement, proof protocol.Proof) peer.ID {
	text, err := appendText(c.text[:0], s)
	if err != nil || proof == "" {
		return peer.ID{}
	}
	c.text = text
	return c.verify(text, proof)
}

// forged describes the first statement in a record that is not signed by its author. It returns an empty string if there is
// none. Every member can be the author of a tombstone.
func (c *checker) forged(r *protocol.Record) string {
	if e := r.Entry; e != nil {
		if c.author(e, e.Proof()) != e.ID {
			return fmt.Sprintf("the entry of %q (%s)", e.Name, e.ID.Short())
		}
		down := protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: r.Down}
		if r.Down > 0 && c.author(&down, r.DownProof).IsZero() {
			return fmt.Sprintf("the report that %q (%s) is down", e.Name, e.ID.Short())
		}
	}
	for i := range r.Opinions {
		if o := &r.Opinions[i]; c.author(o, o.Proof) != o.Author {
			return fmt.Sprintf("a report of %s about %s", o.Author.Short(), o.Accused.Short())
		}
	}
	if t := r.Tombstone; t != nil && c.author(t, t.Proof).IsZero() {
		return fmt.Sprintf("the tombstone of %q (%s)", t.Name, t.ID.Short())
	}
	return ""
}

// forgedEntries describes the first part of a message that changes the entries of a node without its signature. It returns an empty string if
// there is none. A part of a replica can be compared with the signature only by a node that has the other part.
func (c *checker) forgedEntries(m protocol.Message) string {
	switch m := m.(type) {
	case protocol.Gossip:
		if u, ok := m.Body.(protocol.StateUpdate); ok && u.IsOwned() && c.author(u.Head(), u.Proof) != m.ID.Origin {
			return "an update of the entries of " + m.ID.Origin.Short()
		}
	case protocol.GroupUpdate:
		if u := &m.Update; u.IsOwned() && c.author(u.Head().In(m.Group), u.Proof) != m.Origin {
			return "an update of the entries of " + m.Origin.Short()
		}
	case protocol.StateReplicas:
		for i := range m.Replicas {
			r := &m.Replicas[i]
			if c.author(r.Head.In(m.Group), r.Head.Proof) != r.Owner || r.Base == 0 && protocol.HashEntries(r.Put) != r.Head.Entries {
				return "the list of entries of " + r.Owner.Short()
			}
		}
	default:
	}
	return ""
}
