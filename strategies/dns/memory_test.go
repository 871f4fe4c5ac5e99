package dns

import (
	"context"
	"errors"
	"testing"
)

// failsFor is a client whose queries for one name fail.
type failsFor struct {
	client

	name string
}

func (c failsFor) query(ctx context.Context, server, name string, k kind) (answer, error) {
	if name == c.name {
		return answer{}, errors.New("broken zone")
	}
	return c.client.query(ctx, server, name, k)
}

func TestAFailingNameKeepsItsRecordsAndTheOthersStayComplete(t *testing.T) {
	s := newServer(t)
	s.set("a.example.", "A", "10.0.0.1", "10.0.0.2")
	s.set("b.example.", "A", "10.0.0.3")
	cfg := testConfig(s)
	cfg.Names = []string{"a.example.", "b.example."}
	d := mustNew(t, cfg)
	working := d.client
	failing := failsFor{working, "b.example."}

	d.client = failing
	wantResult(t, d, "complete", "10.0.0.1:7000 10.0.0.2:7000", "broken zone")
	d.client = working
	wantResult(t, d, "complete", "10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000", "")
	d.client = failing
	s.set("a.example.", "A", "10.0.0.1")
	for range 2 {
		wantResult(t, d, "complete", "10.0.0.1:7000 10.0.0.3:7000", "broken zone")
	}
	s.setMode(servfail)
	if round := d.queryAll(t.Context()); round.Seen != nil {
		t.Errorf("old records alone are a result: %+v", round)
	}
}
