package discovery

import (
	"context"
	"errors"
	"slices"
	"testing"
)

type strategyFunc func(context.Context, Sink) error

func (f strategyFunc) Run(ctx context.Context, sink Sink) error { return f(ctx, sink) }

func TestLookReturnsTheFirstResultAndTheFirstFailure(t *testing.T) {
	failure := errors.New("first")
	for kind, first := range map[string]Observation{
		"partial": Partial{Candidates: peers("a")}, "delta": Delta{Upserts: peers("a")},
	} {
		found, err := Look(t.Context(), strategyFunc(func(_ context.Context, sink Sink) error {
			sink.Observe(first)
			sink.Fail(failure)
			sink.Observe(Complete{Candidates: peers("b")})
			sink.Fail(errors.New("second"))
			return nil
		}))

		isFirst := found.Kind == kind && slices.EqualFunc(found.Candidates, peers("a"), Candidate.Equal)
		if !isFirst || !errors.Is(err, failure) {
			t.Errorf("%s: found %+v, %v", kind, found, err)
		}
	}
}

func TestLookNamesTheEntriesWithoutAnAddress(t *testing.T) {
	found, err := Look(t.Context(), strategyFunc(func(_ context.Context, sink Sink) error {
		sink.Observe(Complete{Hosts: []HostEntry{{Name: "a:1", Addressless: true}, {Name: "b:1"}}})
		return nil
	}))

	if err != nil || !slices.Equal(found.Addressless, []string{"a:1"}) {
		t.Errorf("found %+v, %v, want a:1 without an address", found, err)
	}
}

func TestLookReturnsTheErrorOfAStrategyThatStops(t *testing.T) {
	failure := errors.New("cannot listen")

	_, err := Look(t.Context(), strategyFunc(func(context.Context, Sink) error { return failure }))

	if !errors.Is(err, failure) {
		t.Errorf("got %v, want the error of the strategy", err)
	}
}
