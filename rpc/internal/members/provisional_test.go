package members

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// withdrawsAll is a discovery that has withdrawn all nodes, or none.
type withdrawsAll bool

func (w withdrawsAll) Withdrawn([]string) bool { return bool(w) }
func (withdrawsAll) Knows([]string) bool       { return false }
func (withdrawsAll) Refresh()                  {}
func (withdrawsAll) Confirm() bool             { return true }

// rosterOf returns members in the order of their start. Each word is a name, with a state after a colon. The last one is the local node.
func rosterOf(members string, joined time.Time) *protocol.Roster {
	roster := &protocol.Roster{}
	for i, word := range strings.Fields(members) {
		name, state, _ := strings.Cut(word, ":")
		m := &protocol.Member{Status: protocol.StatusAlive, Entry: &protocol.Entry{ID: peer.ID{0: byte(i + 1)}, Name: name}}
		m.Entry.Started, m.Entry.Addrs, m.Since = uint64(i+1), []string{fmt.Sprint("10.0.0.", i+1, ":7827")}, joined.Add(-time.Minute)
		switch state {
		case "":
		case "provisional":
			m.Entry.Provisional = true
		case "left-before":
			m.Status, m.Since = protocol.StatusLeft, joined.Add(-time.Hour)
		case "left-after":
			m.Status, m.Since = protocol.StatusLeft, joined
		case "down-later":
			m.Status, m.Since = protocol.StatusDown, joined.Add(splitShowsIn)
		case "believed":
			m.Status, m.Believed = protocol.StatusDown, true
		case "heard":
			m.Status, m.Heard = protocol.StatusDown, joined
		default:
			m.Status, m.Superseded, m.Doubtful = protocol.StatusDown, state == "restarted", state == "doubtful"
		}
		roster.Members, roster.Self = append(roster.Members, m), m.Entry.ID
	}
	return roster
}

func TestYoungerMembersOnTheOtherSideShowThatANodeJoinedBeforeTheSplit(t *testing.T) {
	joined := time.Now()
	roster := rosterOf("a:down self c d e:down", joined)
	roster.Self = roster.Members[1].Entry.ID
	if joinedMinority(roster, joined, withdrawsAll(false)) {
		t.Error("it is provisional")
	}
}

func TestANewNodeIsProvisionalIfMostOlderMembersMayNotKnowIt(t *testing.T) {
	joined := time.Now()
	for members, want := range map[string]bool{
		"a b c:down new":      false,
		"a b:down c:down new": true,
		"a b:down c:down x:provisional y:provisional new": true,
		"a b:down c:heard new":                            false,
		"a:down b:down c:believed d:heard e:down new":     true,
		"a b:believed c:believed new":                     false,
		"a b:down c:down-later new":                       false,
		"a b:doubtful c:doubtful new":                     false,
		"a:down b:down c d new":                           false,
		"a b c:down d:down new":                           true,
		"a b:restarted c:down b":                          false,
		"a b:restarted c:down d:down e:down b":            true,
		"a b:left-after c:down new":                       false,
		"a b:left-before c:down new":                      true,
	} {
		roster := rosterOf(members, joined)
		if got := joinedMinority(roster, joined, withdrawsAll(false)); got != want {
			t.Errorf("%s: %t, want %t", members, got, want)
		}
		if joinedMinority(roster, joined, withdrawsAll(true)) {
			t.Errorf("%s: it is provisional although discovery has withdrawn the others", members)
		}
	}
}

// With the factor 10, the members behind a partition are down only after a minute or more.
func TestTheSmallerSideGetsNoMajorityIfFailuresShowLate(t *testing.T) {
	split := time.Now()
	for factor, want := range map[int]bool{1: false, 10: true} {
		roster := rosterOf("a b:down c:down new", split)
		roster.DetectionFactor = factor
		for _, m := range roster.Missing() {
			m.Since = split.Add(90 * time.Second)
		}

		if got := joinedMinority(roster, split, withdrawsAll(false)); got != want {
			t.Errorf("factor %d: the new node is provisional: %t, want %t", factor, got, want)
		}
		roster.Members[0].Readmitted = split
		if c, _ := takeCensus(roster); (c.Unsettled == 1) != want {
			t.Errorf("factor %d: %d readmitted members are unsettled, want one: %t", factor, c.Unsettled, want)
		}
	}
}
