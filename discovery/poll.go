package discovery

import (
	"context"
	"time"

	"github.com/starlingmesh/starling/internal/base/chance"
	"github.com/starlingmesh/starling/internal/base/idle"
)

const (
	// queryGap is the minimum time between two queries. A node in trouble requests a query, and all nodes can be in trouble at once.
	queryGap = time.Second
	pauseMax = time.Hour
)

// A Round is the result of one query.
type Round struct {
	Seen Observation   // nil: no result
	TTL  time.Duration // how long the result is valid; 0: not known
	Err  error         // can be set together with Seen, if only a part of the source could be queried

	// Pause is how long the source wants no further query, at most an hour. A requested query waits, too.
	Pause time.Duration
}

// Poll makes a [Strategy] of a function that queries a source once. The first query begins at once. The next ones follow at an
// interval, or after the TTL of the result, changed randomly by up to 20 %. After a failure, the delay is that of [Backoff]. Only one
// query runs at a time.
type Poll struct {
	query   func(context.Context) Round
	every   time.Duration
	min     time.Duration
	max     time.Duration
	refresh chan struct{} // capacity 1
}

// NewPoll returns a Poll. every is the interval between queries without a TTL; a TTL is used within the limits min and max. query
// must return when its context ends.
func NewPoll(every, min, max time.Duration, query func(context.Context) Round) *Poll {
	return &Poll{query: query, every: every, min: min, max: max, refresh: make(chan struct{}, 1)}
}

// Refresh requests a query: now, or one second after the last one began. It does not block.
func (p *Poll) Refresh() {
	idle.Wake(p.refresh)
}

// Run queries the source until ctx ends, and returns nil.
func (p *Poll) Run(ctx context.Context, sink Sink) error {
	random := chance.From(ctx).For("poll").Rand()
	backoff := Backoff{random: random}
	for {
		began := time.Now()
		r := p.query(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // its end was requested
		}
		if r.Seen != nil {
			sink.Observe(r.Seen)
		}
		wait := chance.Jitter(random, p.interval(r.TTL))
		if r.Err != nil {
			sink.Fail(r.Err)
			if lookupErrOf(r.Seen) != nil { // the rest of the list must stay current
				wait = min(wait, backoff.Next())
			} else {
				wait = backoff.Next()
			}
		}
		pause := min(r.Pause, pauseMax)
		if !p.sleep(ctx, max(wait, pause), began.Add(max(queryGap, pause))) {
			return nil
		}
	}
}

func (p *Poll) interval(ttl time.Duration) time.Duration {
	if ttl <= 0 {
		return p.every
	}
	return min(max(ttl, p.min), p.max)
}

// sleep waits for the given time. If a query is requested, it waits only until earliest. It returns false if ctx has ended.
func (p *Poll) sleep(ctx context.Context, wait time.Duration, earliest time.Time) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(wait):
		return true
	case <-p.refresh:
	}
	return idle.Sleep(ctx, min(wait, time.Until(earliest))) == nil
}
