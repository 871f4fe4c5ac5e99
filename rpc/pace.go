package rpc

import (
	"cmp"
	"math"
	"time"

	"github.com/starlingmesh/starling/internal/quota"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Old nodes have no flow control. While one is a member, one-way messages keep to the rates that they are built for.
const (
	broadcastsPerSecond = 50_000
	castBytesPerSecond  = 12 << 20
)

// setPace sets the fixed limits of one-way messages.
func (s *Service) setPace() {
	switch limit := s.cfg.CastsPerSecond; {
	case s.hasOld:
		s.casts = quota.NewPace(cmp.Or(limit, broadcastsPerSecond), castBytesPerSecond)
	case limit > 0:
		s.casts = quota.NewPace(limit, math.MaxInt)
	default:
		s.casts = nil
	}
}

// weight returns the bytes that a message counts for castBytesPerSecond. For abcasts, that includes broadcastsPerSecond.
func (o *order) weight() int {
	if o.kind == kindAbcast {
		return max(o.size()+frameSize, o.messages()*(castBytesPerSecond/broadcastsPerSecond+1))
	}
	return o.size() + frameSize
}

// accepted ends a call without confirmation for its caller, but not before its time. The overlay can still work on it.
func (s *Service) accepted(c *call) {
	if early := time.Until(c.acceptAt); early > 0 {
		time.AfterFunc(early, func() {
			defer s.cfg.Panics.Recover()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.accepted(c)
		})
		return
	}
	done := &starlingv1.CallDone{Id: c.id}
	if c.kind == kindCast {
		done.Result = &starlingv1.CallDone_Cast{Cast: &starlingv1.CastResponse{NodeId: c.call.Select.IDs[0].String(), Incomplete: c.doubt}}
	} else {
		done.Result = &starlingv1.CallDone_Abcast{Abcast: &starlingv1.AbcastResponse{Snapshot: c.snapshot}}
	}
	s.end(c, done, 0)
}

// miss counts one-way requests for a method that no application of this node will receive. The next request for the method reports the
// number.
func (s *Service) miss(method string, count uint64) {
	if len(s.methods[method]) > 0 {
		s.missed[method] = gapOf(uint64(s.missed[method]) + count)
	}
}

// missGap counts broadcasts of another node that were lost. Their methods are not known, so they count for all methods in the stream.
func (s *Service) missGap(g protocol.Gap) {
	for m := range s.methods {
		if protocol.TopicStream(methodTopic(m)) == g.Stream {
			s.miss(m, g.Count)
		}
	}
}
