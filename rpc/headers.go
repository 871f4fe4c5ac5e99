package rpc

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Each abcast has a number in the broadcast stream of its topic. This number alone decides about order and gaps.
//
// An abcast with a confirmation or a selection broadcasts only a header: its topic and its selection. Its body travels in a call, so that it
// reaches only the targets, and each of them has a result. A selected node delivers the body in the place of the header; see lines.go. When the
// call has ended, the sender broadcasts that too, and a node that still has no body reports a gap.
//
// Headers and ends have topics to which no application can subscribe. So a node of an older version forwards and ignores them, and delivers
// the call.
const (
	headerPrefix = "\x00header"
	endPrefix    = "\x00end"
)

const (
	// endsEvery is the time for which the ends of calls are collected.
	endsEvery = 250 * time.Millisecond
	// endsMax is the size of the collected ends of a stream, in bytes, at which they are sent at once.
	endsMax = 16 << 10
)

var headerTopics, endTopics = topicsOfStreams(headerPrefix), topicsOfStreams(endPrefix)

// topicsOfStreams returns a name with the prefix for each stream of topics.
func topicsOfStreams(prefix string) (names [protocol.Streams]string) {
	for i := 0; slices.Contains(names[protocol.DirStream+1:protocol.StateStream], ""); i++ {
		name := prefix + strconv.Itoa(i)
		names[protocol.TopicStream(name)] = name
	}
	return names
}

// headerOf returns the header of an abcast. Its content type is the topic, and its payload is a Selector of the API. That has
// names, so that the next process of a selected node reports a gap.
func headerOf(c *call, roster *protocol.Roster) protocol.CastBody {
	// The call can name its targets because an instance is missing. If that one is running after all, it needs its gap.
	sel, topic := &c.selector.Selector, addressOf(&c.call.Request)
	if c.selector.NeedsTable() {
		sel = &c.call.Select
	}
	targets := &starlingv1.Selector{Zone: sel.Zone, Group: sel.Group, Handler: sel.Handler, Tags: protocol.TagMap(sel.Tags), ExcludeSelf: sel.NotSelf}
	for _, id := range sel.IDs {
		targets.Nodes = append(targets.Nodes, cmp.Or(nodeName(roster, id), id.String()))
	}
	payload, err := codec.MarshalAppend(nil, targets)
	if err != nil { // a text is not valid UTF-8; then all nodes expect the body
		payload = nil
	}
	return protocol.CastBody{Method: headerTopics[protocol.TopicStream(topic)], ContentType: topic, Payload: payload, Meta: []protocol.Tag{
		{Key: placeKey, Value: strconv.FormatUint(c.ref, 10)},
		{Key: sizeKey, Value: strconv.Itoa(len(c.call.Request.Payload))},
	}}
}

// receiveHeader reserves the place of an abcast if it is for this node.
func (s *Service) receiveHeader(d *protocol.Deliver) {
	header := (*protocol.Request)(&d.Body)
	id, topic := placeID{d.ID.Origin, numberAttribute(header, placeKey)}, header.ContentType
	denied := s.cfg.Permit.CallFrom(nodeName(s.mesh.Roster(), id.origin), true, strings.TrimPrefix(topic, methodTopic("")))
	if denied == nil && (s.places[id] != nil || s.isSelected(d)) {
		s.reserve(id, topic, int(min(numberAttribute(header, sizeKey), protocol.MaxPayload)))
	}
}

// isSelected reports whether a header selects this node.
func (s *Service) isSelected(d *protocol.Deliver) bool {
	if len(d.Body.Payload) == 0 {
		return true
	}
	roster, t := s.mesh.Roster(), &starlingv1.Selector{}
	self := roster.Get(roster.Self)
	if codec.Unmarshal(d.Body.Payload, t) != nil || self == nil || d.Local && t.GetExcludeSelf() ||
		len(t.GetNodes()) > 0 && !slices.Contains(t.GetNodes(), self.Entry.Name) && !slices.Contains(t.GetNodes(), roster.Self.String()) {
		return false
	}
	sel := protocol.Selector{Zone: t.GetZone(), Group: t.GetGroup(), Handler: t.GetHandler(), Tags: protocol.TagList(t.GetTags())}
	if sel.Match(self.Entry) {
		return true
	}
	latest := protocol.Entry{Zone: s.cfg.Zone} // the member list has a registration only after a moment
	latest.Groups, latest.Tags = s.profile(nil)
	if len(s.methods[sel.Handler]) > 0 {
		latest.Handlers = []string{sel.Handler}
	}
	return sel.Match(&latest)
}

// announceEnd broadcasts soon that the call of an abcast has ended.
func (s *Service) announceEnd(c *call) {
	stream := protocol.TopicStream(addressOf(&c.call.Request))
	if len(s.ends[stream]) == 0 {
		s.after(endsEvery, func() { s.sendEnds(stream) })
	}
	if s.ends[stream] = binary.AppendUvarint(s.ends[stream], c.ref); len(s.ends[stream]) >= endsMax {
		s.sendEnds(stream)
	}
}

func (s *Service) sendEnds(stream uint8) {
	if len(s.ends[stream]) > 0 {
		s.mesh.Submit(protocol.Publish{Body: protocol.CastBody{Method: endTopics[stream], Payload: s.ends[stream]}})
		s.ends[stream] = nil
	}
}

// receiveEnds gives up the bodies that have not arrived before the end of their calls.
func (s *Service) receiveEnds(d *protocol.Deliver) {
	var lines []*line
	for rest := d.Body.Payload; len(s.places) > 0; {
		ref, n := binary.Uvarint(rest)
		if n <= 0 {
			break
		}
		rest = rest[n:]
		if p := s.places[placeID{d.ID.Origin, ref}]; p != nil && p.line != nil && p.body == nil {
			p.lost, lines = true, append(lines, p.line)
		}
	}
	for _, l := range lines {
		s.advance(l)
	}
}

// after runs f with the lock after some time, unless the service is closed then.
func (s *Service) after(wait time.Duration, f func()) *time.Timer {
	return time.AfterFunc(wait, func() {
		defer s.cfg.Panics.Recover()
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.closed {
			f()
		}
	})
}
