package wire

import (
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Messages of the broadcasts.

func (c *codec) msgID(field uint8, id *protocol.MsgID) {
	s := c.begin(field, 0)
	c.mustID(1, &id.Origin)
	c.stream(2, &id.Stream)
	number(c, 3, &id.Seq)
	c.end(s)
}

// A Gossip has exactly one of these fields, which contains its body.
const (
	bodyDirectory = 3
	bodyBeacon    = 4
	bodyCast      = 5
	bodyState     = 6
)

func (c *codec) gossip(m *protocol.Gossip) {
	c.msgID(1, &m.ID)
	number(c, 2, &m.Round)
	if c.writing {
		c.writeBody(m.Body)
	} else {
		m.Body = c.readBody()
	}
	c.duration(7, &m.Age)
	c.duration(8, &m.Stamp)
	c.flag(9, &m.Direct)
}

func (c *codec) writeBody(body protocol.Body) {
	switch body := body.(type) {
	case protocol.DirectoryBody:
		c.directoryBody(&body)
	case protocol.BeaconBody:
		c.beaconBody()
	case protocol.CastBody:
		c.castBody(&body)
	case protocol.StateUpdate:
		c.stateUpdate(bodyState, &body)
	default:
		c.mistake("a body without a field: %T", body)
	}
}

func (c *codec) readBody() (body protocol.Body) {
	bodies := 0
	if c.has(bodyDirectory) {
		var b protocol.DirectoryBody
		c.directoryBody(&b)
		body, bodies = b, bodies+1
	}
	if c.has(bodyBeacon) {
		c.beaconBody()
		body, bodies = protocol.BeaconBody{}, bodies+1
	}
	if c.has(bodyCast) {
		var b protocol.CastBody
		c.castBody(&b)
		body, bodies = b, bodies+1
	}
	if c.has(bodyState) {
		var b protocol.StateUpdate
		c.stateUpdate(bodyState, &b)
		body, bodies = b, bodies+1
	}
	c.must(bodyState, bodies > 0)
	if bodies > 1 {
		c.fail(BadField)
	}
	return body
}

func (c *codec) directoryBody(b *protocol.DirectoryBody) {
	s := c.begin(bodyDirectory, 0)
	c.records(1, &b.Records)
	c.end(s)
}

func (c *codec) beaconBody() { c.end(c.begin(bodyBeacon, 0)) }

func (c *codec) castBody(b *protocol.CastBody) {
	s := c.begin(bodyCast, len(b.Payload))
	c.content(1, (*protocol.Request)(b))
	number(c, 5, &b.Count)
	if !c.writing && (*protocol.Request)(b).CheckBatch() != nil {
		c.fail(BadCount)
	}
	c.end(s)
}

// ranges encodes or decodes IHave, Graft and GraftMiss.
func (c *codec) ranges(stream *uint8, p *[]protocol.Range) {
	c.stream(1, stream)
	for i := range list(c, 2, p, protocol.MaxRanges) {
		one := &(*p)[i]
		s := c.begin(2, 0)
		c.mustID(1, &one.Origin)
		number(c, 2, &one.From)
		number(c, 3, &one.To)
		number(c, 4, &one.Round)
		number(c, 5, &one.Size)
		c.end(s)
	}
}

func (c *codec) graft(m *protocol.Graft) {
	c.ranges(&m.Stream, &m.Ranges)
	c.id(3, &m.Origin)
}

func (c *codec) prune(m *protocol.Prune) {
	c.stream(1, &m.Stream)
	c.id(2, &m.Origin)
}

func (c *codec) last(m *protocol.Last) {
	c.msgID(1, &m.ID)
	number(c, 2, &m.Repeat)
}
