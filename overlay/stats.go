package overlay

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/core"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// Stats has counters since the start, and the current state. The keys of its maps are from closed sets, so that they
// can be labels of metrics.
type Stats struct {
	BytesIn, BytesOut   uint64            // of all connections, including TLS
	FramesIn, FramesOut map[string]uint64 // by message type
	Links               map[string]int    // open links by kind, and lanes
	Queued              int               // bytes that wait to be sent
	Refused             map[string]uint64 // rejected connections and failed handshakes, by reason
	AcceptErrors        uint64            // failures to accept a connection
	Handshakes          int               // incoming connections that have not completed their handshake
	Dials               map[DialCount]uint64
	Unread              map[string]uint64 // invalid frames, by reason; all except newer_version have ended their link
	Ignored             map[string]uint64 // messages without effect, by reason
	Lag                 LagStats
	Core                core.Stats // at most one second old
}

// counters has the counters of Stats.
type counters struct {
	bytesIn, bytesOut atomic.Uint64
	acceptErrors      atomic.Uint64
	rejections        [rejectReasons]atomic.Uint64
	dials             countBy[DialCount]
	unread            countBy[string]
	ignored           countBy[string]
	frames            struct{ in, out frameCounts }
	lag               lagCounts
	publishedAt       time.Time // owned by the loop
}

// Stats returns the current statistics.
func (o *Overlay) Stats() Stats {
	s := Stats{
		BytesIn: o.bytesIn.Load(), BytesOut: o.bytesOut.Load(),
		FramesIn: o.frames.in.read(), FramesOut: o.frames.out.read(),
		Links: map[string]int{}, Refused: map[string]uint64{}, AcceptErrors: o.acceptErrors.Load(),
		Handshakes: o.pending.count(), Dials: o.dials.read(), Unread: o.unread.read(), Ignored: o.ignored.read(),
		Lag: o.lag.Read(),
	}
	for _, l := range o.table.all() {
		s.Links[l.Kind.String()]++
		lanes, queued := l.Measure()
		s.Links[protocol.LinkLane.String()] += lanes
		s.Queued += queued
	}
	for why := rejectReason(1); why < rejectReasons; why++ {
		if n := o.rejections[why].Load(); n > 0 {
			s.Refused[why.String()] = n
		}
	}
	s.Core = *o.inner.Load()
	return s
}

// countBy counts by label. The labels must be constants, because they are never removed.
type countBy[K comparable] struct {
	mu    sync.Mutex // guards count
	count map[K]uint64
}

// DialCount identifies a counter of connection attempts.
type DialCount struct {
	Owner  string // the state machine that requested the connection
	Result string // "up", or the reason of the failure
}

// MarshalText returns the owner and the result, separated by a space, so that a DialCount can be a key in JSON.
func (d DialCount) MarshalText() ([]byte, error) { return []byte(d.Owner + " " + d.Result), nil }

// UnmarshalText parses the result of MarshalText.
func (d *DialCount) UnmarshalText(text []byte) error {
	var found bool
	if d.Owner, d.Result, found = strings.Cut(string(text), " "); !found {
		return fmt.Errorf("dial count %q has no space between owner and result", text)
	}
	return nil
}

func (t *countBy[K]) add(label K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count == nil {
		t.count = map[K]uint64{}
	}
	t.count[label]++
}

func (t *countBy[K]) read() map[K]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.count)
}

// frameCounts counts frames by the number of their type.
type frameCounts [wire.Numbers]atomic.Uint64

func (m *frameCounts) add(msg protocol.Message) { m[wire.Number(msg)].Add(1) }

func (m *frameCounts) read() map[string]uint64 {
	all := map[string]uint64{}
	for number := range m {
		if n := m[number].Load(); n > 0 {
			all[wire.TypeOf(number)] = n
		}
	}
	return all
}
