package wire

import (
	"encoding/binary"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Messages of the replicated state.

func (c *codec) stateUpdate(field uint8, u *protocol.StateUpdate) {
	s := c.begin(field, 0)
	number(c, 1, &u.Incarnation)
	number(c, 2, &u.After)
	number(c, 3, &u.Version)
	c.stateEntries(4, &u.Put)
	c.texts(5, &u.Delete, protocol.MaxStateEntries)
	c.sharedEntries(6, &u.Shared)
	c.sum(7, &u.Entries)
	c.proof(8, &u.Proof)
	c.lanes(9, &u.Lanes)
	c.text(10, &u.WantsLane, protocol.MaxName)
	c.end(s)
}

func (c *codec) stateDigest(m *protocol.StateDigest) {
	c.fixed8(1, &m.Digest)
	c.flag(2, &m.Changed)
	c.text(3, &m.Group, protocol.MaxName)
	c.origin(4, &m.Origin)
}

func (c *codec) statePull(m *protocol.StatePull) {
	for i := range list(c, 1, &m.Versions, protocol.MaxStateReplicas) {
		s := c.begin(1, 0)
		c.mustID(1, &m.Versions[i].Owner)
		number(c, 2, &m.Versions[i].Version)
		c.end(s)
	}
	c.hashes(2, &m.Hashes)
	c.text(3, &m.After, protocol.MaxName)
	c.text(4, &m.Group, protocol.MaxName)
	c.origin(5, &m.Origin)
}

func (c *codec) stateReplicas(m *protocol.StateReplicas) {
	for i := range list(c, 1, &m.Replicas, protocol.MaxStateReplicas) {
		r := &m.Replicas[i]
		s := c.begin(1, 0)
		c.mustID(1, &r.Owner)
		number(c, 2, &r.Head.Incarnation)
		number(c, 3, &r.Base)
		number(c, 4, &r.Head.Version)
		c.differences(5, &r.Kept)
		c.stateEntries(6, &r.Put)
		c.sum(7, &r.Head.Entries)
		c.sum(8, &r.Head.Update)
		c.proof(9, &r.Head.Proof)
		c.end(s)
	}
	c.flag(2, &m.More)
	c.sharedEntries(3, &m.Shared)
	c.text(4, &m.Next, protocol.MaxName)
	c.text(5, &m.Group, protocol.MaxName)
	c.flag(6, &m.Syncing)
	c.origin(7, &m.Origin)
}

func (c *codec) origin(field uint8, o *protocol.Origin) {
	if c.optional(field, *o != protocol.Origin{}) {
		s := c.begin(field, 0)
		number(c, 1, &o.Began)
		number(c, 2, &o.Newest)
		c.end(s)
	}
}

func (c *codec) groupUpdate(m *protocol.GroupUpdate) {
	c.text(1, &m.Group, protocol.MaxName)
	c.mustID(2, &m.Origin)
	c.mustID(3, &m.Until)
	c.stateUpdate(4, &m.Update)
}

// sum encodes or decodes a SHA-256 hash.
func (c *codec) sum(field uint8, p *protocol.Hash) {
	if c.writing {
		if *p != (protocol.Hash{}) {
			c.putBytes(field, p[:])
		}
	} else if c.at(field, kindBytes) {
		if b := c.view(); len(b) == len(p) {
			copy(p[:], b)
		} else {
			c.fail(BadString)
		}
	}
}

func (c *codec) stateEntries(field uint8, p *[]protocol.StateEntry) {
	for i := range list(c, field, p, protocol.MaxStateEntries) {
		e := &(*p)[i]
		s := c.begin(field, 0)
		c.text(1, &e.Key, protocol.MaxName)
		c.stateValue(2, &e.Value)
		number(c, 3, &e.Version)
		c.end(s)
	}
}

// stateValue encodes or decodes a value, which need not be text.
func (c *codec) stateValue(field uint8, p *string) {
	if c.writing {
		if len(*p) > protocol.MaxStateValue {
			c.mistake("field %d has %d bytes, at most %d", field, len(*p), protocol.MaxStateValue)
		}
		if *p != "" {
			c.putTag(field, kindBytes)
			c.out = append(binary.AppendUvarint(c.out, uint64(len(*p))), *p...)
		}
	} else if c.at(field, kindBytes) {
		b := c.view()
		if len(b) > protocol.MaxStateValue {
			c.fail(Oversize)
			return
		}
		*p = string(b)
	}
}

// differences encodes or decodes a list of ascending numbers in one field, as the difference of each to the one before it.
func (c *codec) differences(field uint8, p *[]uint64) {
	last := uint64(0)
	if c.writing {
		if c.bounded(field, len(*p), protocol.MaxStateEntries); len(*p) == 0 {
			return
		}
		at, room := c.open(field, len(*p))
		for _, n := range *p {
			c.out = binary.AppendUvarint(c.out, n-last)
			last = n
		}
		c.close(at, room)
		return
	}
	if !c.at(field, kindBytes) {
		return
	}
	n := c.length()
	end := c.reader.end
	c.reader.end = c.i + n
	for c.why == 0 && c.i < c.reader.end {
		if len(*p) == protocol.MaxStateEntries {
			c.fail(BadCount)
			break
		}
		last += c.uvarint()
		*p = append(*p, last)
	}
	c.reader.end = end
}

func (c *codec) readState(code code) protocol.Message {
	switch code {
	case codeStateDigest:
		var m protocol.StateDigest
		c.stateDigest(&m)
		return m
	case codeStatePull:
		var m protocol.StatePull
		c.statePull(&m)
		return m
	case codeStateReplicas:
		var m protocol.StateReplicas
		c.stateReplicas(&m)
		return m
	case codeGroupUpdate:
		var m protocol.GroupUpdate
		c.groupUpdate(&m)
		return m
	default:
		if code < firstOptional {
			c.fail(UnknownType)
		}
		return nil
	}
}
