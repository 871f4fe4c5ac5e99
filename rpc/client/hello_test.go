package client_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/rpc/api/rawsession"
)

var testsLoaded = time.Now()

func TestHelloNamesTheStartOfTheProcessAndNotOfTheClient(t *testing.T) {
	sidecars := &successors{}

	sidecars.dial(t.Context(), t, false)

	started := time.UnixMilli(sidecars.lastHello().GetStartedAt())
	if age := testsLoaded.Sub(started); age < 0 || age > time.Minute {
		t.Errorf("the start is %v, want shortly before %v", started, testsLoaded)
	}
}

func TestHelloSaysSinceWhenTheApplicationHasBeenAway(t *testing.T) {
	current := manner{revision: 10}
	older := manner{revision: 9}
	refusing := manner{revision: 10, refusesMethods: true}
	known := rawsession.Origin{StartedAt: time.UnixMilli(7)}
	for name, test := range map[string]struct {
		origin     rawsession.Origin
		isEmbedded bool
		earlier    []manner
		wantStart  int64
		wantNode   string
	}{
		"at first":               {origin: known, wantStart: 7},
		"after two sidecars":     {origin: known, earlier: []manner{current, current}, wantNode: "2"},
		"it has never served":    {origin: known, earlier: []manner{refusing}, wantStart: 7},
		"the last one refused":   {origin: known, earlier: []manner{current, refusing}, wantNode: "1"},
		"in an upgrade":          {origin: known, earlier: []manner{older}},
		"after an upgrade":       {origin: known, earlier: []manner{older, current}, wantNode: "2"},
		"after a rollback":       {origin: known, earlier: []manner{current, older}},
		"embedded":               {origin: known, isEmbedded: true},
		"embedded, again":        {origin: known, isEmbedded: true, earlier: []manner{current}},
		"without a start":        {},
		"without a start, again": {earlier: []manner{current}, wantNode: "1"},
		"like an older library":  {origin: rawsession.Origin{OmitsLastNode: true}, earlier: []manner{current}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				manners := slices.Concat(test.earlier, []manner{current})
				sidecars := &successors{manner: manners[0]}
				c := sidecars.dial(rawsession.WithOrigin(t.Context(), test.origin), t, test.isEmbedded)
				succeeds(t, c.JoinGroup(t.Context(), "g"))
				_ = c.Handle(t.Context(), "m", echo) // some sidecars refuse it

				for _, next := range manners[1:] {
					sidecars.replace(next)
				}

				got := sidecars.lastHello()
				if got.GetStartedAt() != test.wantStart || got.GetLastNodeId() != test.wantNode {
					t.Errorf("Hello is %v, want the start %d and the node %q", got, test.wantStart, test.wantNode)
				}
			})
		})
	}
}
