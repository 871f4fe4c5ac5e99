package recovery

import (
	"reflect"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func (c *cluster) countFast() (fast int) {
	for _, s := range c.sites {
		if s.machine != nil && s.machine.Pace() == Fast {
			fast++
		}
	}
	return fast
}

func TestNodesThatWaitForTheirTurnTakeSlowSteps(t *testing.T) {
	c := newCluster(t, 20, 1)
	c.isUnkept = true
	c.owe(c.sites[0], c.sites[1:]...)
	for _, s := range c.sites {
		s.isSick = false
	}
	c.run(5 * time.Second)
	c.crash(c.sites[19]) // that concerns only its caller
	c.detect()
	if fast := c.countFast(); fast > 4 {
		t.Errorf("K3: %d nodes take fast steps", fast)
	}
	c.run(pausesMax)
	if c.sites[18].flushes != 1 {
		t.Error("the slow steps have delayed the turns")
	}
}

func TestTheHoldOfALivingCallerIsNotParsed(t *testing.T) {
	c := newCluster(t, 3, 1)
	c.owe(c.sites[0], c.sites[1])
	c.run(5 * time.Second)
	var isParsed []bool
	for _, h := range c.sites[2].machine.holds {
		isParsed = append(isParsed, h.isParsed)
	}
	if len(isParsed) != 1 || isParsed[0] {
		t.Errorf("parsed: %v", isParsed)
	}
}

func TestSettingsThatFollowChangesEqualFreshOnes(t *testing.T) {
	for seed := range uint64(5) {
		for _, s := range runRandomly(t, seed).sites {
			for _, roster := range []*protocol.Roster{s.table.Roster, {Members: s.table.Roster.Members[1:]}} {
				got := &s.machine.settings
				want := &New(protocol.PeerInfo{}, nil).settings
				got.read(roster)
				want.read(roster)
				facts := func(s *settings) []any { return []any{s.byMethod, s.living, s.adopters, len(s.older)} }
				if !reflect.DeepEqual(facts(got), facts(want)) {
					t.Errorf("seed %d: %s has %v, want %v", seed, s.name, facts(got), facts(want))
				}
			}
		}
	}
}
