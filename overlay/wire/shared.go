package wire

import (
	"encoding/binary"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Shared entries of the replicated state.

func (c *codec) sharedEntries(field uint8, p *[]protocol.SharedEntry) {
	for i := range list(c, field, p, protocol.MaxStateEntries) {
		e := &(*p)[i]
		s := c.begin(field, 0)
		c.text(1, &e.Key, protocol.MaxName)
		for i := range list(c, 2, &e.Versions, protocol.MaxSharedVersions) {
			v := &e.Versions[i]
			s := c.begin(2, 0)
			c.mustID(1, &v.Writer)
			number(c, 2, &v.Stamp)
			c.stateValue(3, &v.Value)
			c.flag(4, &v.LastWins)
			c.flag(5, &v.Deleted)
			number(c, 6, &v.Expires)
			c.end(s)
		}
		for i := range list(c, 3, &e.Replaced, protocol.MaxSharedReplaced) {
			r := &e.Replaced[i]
			s := c.begin(3, 0)
			c.mustID(1, &r.Writer)
			number(c, 2, &r.Stamp)
			number(c, 3, &r.At)
			c.end(s)
		}
		c.sharedCounts(4, &e.Counts)
		number(c, 5, &e.Cleared)
		number(c, 6, &e.ClearedAt)
		c.end(s)
	}
}

func (c *codec) sharedCounts(field uint8, p *[]protocol.SharedCount) {
	for i := range list(c, field, p, protocol.MaxSharedCounts) {
		n := &(*p)[i]
		s := c.begin(field, 0)
		c.id(1, &n.Writer)
		number(c, 2, &n.Started)
		number(c, 3, &n.Changed)
		sum := uint64(n.Sum<<1) ^ uint64(n.Sum>>63) // small negative numbers need few bytes too
		number(c, 4, &sum)
		if !c.writing { // other goroutines can read n
			n.Sum = int64(sum>>1) ^ -int64(sum&1)
		}
		number(c, 5, &n.Expires)
		c.end(s)
	}
}

func (c *codec) lanes(field uint8, p *[]protocol.Lane) {
	for i := range list(c, field, p, protocol.MaxLanes) {
		l := &(*p)[i]
		s := c.begin(field, 0)
		c.mustID(1, &l.Writer)
		number(c, 2, &l.Generation)
		number(c, 3, &l.Moves)
		c.mustID(4, &l.To)
		c.end(s)
	}
}

// hashes encodes or decodes the hash of each bucket, or an empty list.
func (c *codec) hashes(field uint8, p *[]uint64) {
	if c.writing {
		if len(*p) == 0 {
			return
		}
		if len(*p) != protocol.Buckets {
			c.mistake("%d hashes, must be %d", len(*p), protocol.Buckets)
		}
		at, room := c.open(field, protocol.Buckets*fixed8Len)
		for _, h := range *p {
			c.out = binary.BigEndian.AppendUint64(c.out, h)
		}
		c.close(at, room)
		return
	}
	if !c.at(field, kindBytes) {
		return
	}
	b := c.view()
	if len(b) != protocol.Buckets*fixed8Len {
		c.fail(BadCount)
		return
	}
	*p = make([]uint64, protocol.Buckets)
	for i := range *p {
		(*p)[i] = binary.BigEndian.Uint64(b[i*fixed8Len:])
	}
}
