package members

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// A placement has a letter for each of the addresses 0 to 3: the node that runs there, or a dash. Upper and lower case
// are the two sides of a partition. Before the restart, it was "abc-" or "ab--".
type placement string

const addresses = "0123"

// placements returns all placements that begin with a prefix.
func placements(prefix string) (all []placement) {
	if len(prefix) == len(addresses) {
		return []placement{placement(prefix)}
	}
	for next := range strings.SplitSeq("-abcABC", "") {
		if next == "-" || !strings.Contains(strings.ToLower(prefix), strings.ToLower(next)) {
			all = append(all, placements(prefix+next)...)
		}
	}
	return all
}

// isEstablished reports whether the nodes of a side establish themselves. Discovery lists all running nodes, or none.
func (p placement) isEstablished(voters, side string, hasLeft, isListed bool) bool {
	var names, addrs, listed []string
	for i, node := range p {
		if node != '-' {
			listed = append(listed, addresses[i:i+1])
		}
		if strings.ContainsRune(side, node) {
			names = append(names, strings.ToLower(string(node)))
			addrs = append(addrs, addresses[i:i+1])
		}
	}
	roster := rosterOf(strings.Join(names, " "), time.Now())
	for i, m := range roster.Members {
		m.Entry.Addrs = addrs[i : i+1]
	}
	saved := savedOf(voters)
	saved.Left = hasLeft
	for i := range saved.Voters {
		saved.Voters[i].Addrs = []string{addresses[i : i+1]}
	}
	var l Listing
	if isListed {
		l = Listing{All: len(listed), HasAllMembers: true}
	}
	withdrawn := func(addrs []string) bool { return isListed && !slices.Contains(listed, addrs[0]) }
	return lacksEvidence(roster, saved, l, withdrawn) == ""
}

func TestAfterAnOrderlyStopAllListedNodesAreEnoughAtAnyAddresses(t *testing.T) {
	for _, p := range placements("") {
		isOneSide := p != "----" && !strings.ContainsAny(string(p), "ABC")
		if isOneSide && !p.isEstablished("a b c", "abc", true, true) {
			t.Errorf("%s has no majority", p)
		}
	}
}

func TestNoExchangeOfAddressesGivesBothSidesAMajority(t *testing.T) {
	for _, isListed := range []bool{false, true} {
		for _, p := range placements("") {
			wins := func(voters, side string) bool {
				return p.isEstablished(voters, side, false, isListed) || p.isEstablished(voters, side, true, isListed)
			}
			if wins("a b c", "abc") && wins("a b c", "ABC") {
				t.Errorf("both sides of %s have a majority of three; listed: %t", p, isListed)
			}
			if wins("a b", "ab") && wins("a b", "AB") {
				t.Errorf("both sides of %s have a majority of two; listed: %t", p, isListed)
			}
		}
	}
}

// Node a has left, and returns at an address of b, which may still run behind a partition.
func TestAVoterThatMayRunUnnoticedCountsAlthoughItsAddressIsTaken(t *testing.T) {
	const taken = "10.0.0.1:7827"
	complete := Listing{All: 1, HasAllMembers: true}
	for name, c := range map[string]struct {
		a, b    string // their saved addresses
		listing Listing
		counts  bool
	}{
		"displaced":              {"old", taken, complete, false},
		"second address dropped": {"old", taken + " dropped", complete, false},
		"second address listed":  {"old", taken + " listed", complete, true},
		"shared address":         {taken, taken, complete, true},
		"only seeds":             {"old", taken, Listing{Seeds: 1, SeedsAlive: 1}, true},
		"failing source":         {"old", taken, Listing{All: 1}, true},
	} {
		voters := []voter{{Name: "a", Addrs: strings.Fields(c.a)}, {Name: "b", Addrs: strings.Fields(c.b)}}
		withdrawn := func(addrs []string) bool { return slices.Equal(addrs, []string{"dropped"}) }
		lacks := lacksEvidence(rosterOf("a", time.Now()), &savedVoters{Voters: voters, Left: true}, c.listing, withdrawn)
		if (lacks != "") != c.counts {
			t.Errorf("%s: want b to count: %t; the node lacks %q", name, c.counts, lacks)
		}
	}
}
