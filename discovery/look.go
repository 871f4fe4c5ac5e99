package discovery

import (
	"context"
	"fmt"
	"sync"
)

// Found is the first result of a strategy.
type Found struct {
	Kind       string      `json:"kind"` // complete, partial or delta
	Candidates []Candidate `json:"candidates"`
	Skipped    []Skipped   `json:"skipped,omitempty"`

	// Addressless has the names of the entries that are [HostEntry.Addressless].
	Addressless []string `json:"-"`
}

// Look runs a strategy until its first report, and returns the result. If it returns both a result and an error, the result is
// incomplete. It waits until the strategy has stopped.
func Look(ctx context.Context, s Strategy) (Found, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l := &firstReport{stop: cancel}
	err := s.Run(ctx, l)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return l.found, l.err
	case l.found.Kind != "":
		return l.found, nil
	case err != nil:
		return l.found, err
	default:
		return l.found, Classed(Timeout, "the source did not respond in time: %w", context.Cause(ctx))
	}
}

// firstReport is a [Sink] that stops the strategy after its first report.
type firstReport struct {
	stop func()

	mu    sync.Mutex // guards the rest
	found Found
	err   error
}

func (l *firstReport) Fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = err
	}
	l.stop()
}

func (l *firstReport) Observe(o Observation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.stop()
	if l.found.Kind != "" {
		return
	}
	l.found.Addressless = addresslessIn(o)
	var cands []Candidate
	switch o := o.(type) {
	case Complete:
		l.found.Kind, cands, l.found.Skipped = "complete", o.Candidates, o.Skipped
	case Partial:
		l.found.Kind, cands, l.found.Skipped = "partial", o.Candidates, o.Skipped
	case Delta:
		l.found.Kind, cands = "delta", o.Upserts
	default:
		panic(fmt.Sprintf("discovery: unknown observation %T", o))
	}
	for _, c := range cands {
		if valid, err := c.normalize(); err != nil {
			l.found.Skipped = append(l.found.Skipped, Skipped{What: c.Key, Why: err.Error()})
		} else {
			l.found.Candidates = append(l.found.Candidates, valid)
		}
	}
}
