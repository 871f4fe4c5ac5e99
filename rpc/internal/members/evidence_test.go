package members

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func savedOf(names string) *savedVoters {
	saved := &savedVoters{Version: votersVersion}
	for name := range strings.FieldsSeq(names) {
		saved.Voters = append(saved.Voters, voter{Name: name})
	}
	return saved
}

func TestANodeMustReachMostOfEachListOfItsCluster(t *testing.T) {
	silent := Listing{Silent: []string{"dns"}}
	for _, c := range []struct {
		members, saved  string
		listing         Listing
		withdrawn, left bool
		lacks           string
	}{
		{members: "a"},
		{members: "a b", saved: "a b c"},
		{members: "a b", saved: "a b c d", lacks: "2 of the 4 members"},
		{members: "a x y", saved: "a b c", lacks: "1 of the 3 members"},
		{members: "a x y", saved: "a b c", withdrawn: true},
		{members: "a", saved: "a b c", withdrawn: true, lacks: "1 of the 3 members"},
		{members: "a", saved: "a b c", left: true, lacks: "1 of the 3 members"},
		{members: "a", saved: "a b c", left: true, withdrawn: true},
		{members: "a b", listing: silent, lacks: "no answer"},
		{members: "a b", saved: "a b c", listing: silent},
		{members: "a x y", listing: Listing{Seeds: 4, SeedsAlive: 2}, lacks: "2 of the 4 nodes"},
		{members: "a b", saved: "a b", listing: Listing{All: 4}, lacks: "2 of the 4 nodes"},
		{members: "a x", saved: "a x", listing: Listing{Seeds: 3, SeedsAlive: 1}},
		{members: "a x", saved: "a x y", listing: Listing{Seeds: 3, SeedsAlive: 1}, lacks: "1 of the 3 nodes"},
		{members: "a x y", listing: Listing{Seeds: 3, SeedsAlive: 1, SeedsClosed: 2}},
		{members: "a x", listing: Listing{Seeds: 3, SeedsAlive: 1, SeedsClosed: 2}, lacks: "1 of the 3 nodes"},
		{members: "a x y", listing: Listing{Seeds: 3, SeedsAlive: 1, SeedsClosed: 1}, lacks: "1 of the 3 nodes"},
		{members: "b:down c:down a", lacks: tooFewMembers},
	} {
		saved := savedOf(c.saved)
		saved.Left = c.left
		got := lacksEvidence(rosterOf(c.members, time.Now()), saved, c.listing, func([]string) bool { return c.withdrawn })
		if !strings.Contains(got, c.lacks) || (got == "") != (c.lacks == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestARestartedNodeFollowsOnlyAMajority(t *testing.T) {
	for _, c := range []struct {
		members, saved string
		want           bool
	}{
		{"a", "a b", false},
		{"b a", "a x y z", true},
		{"b c d e:down a", "a x y z", true},
		{"b c d:down e:down a", "a d e", false},
		{"b c d:down e:down a", "", true},
	} {
		roster, saved := rosterOf(c.members, time.Now()), savedOf(c.saved)
		roster.Get(roster.Self).Entry.Recalls = noVoters + uint64(len(saved.Voters))
		if got := mayFollow(roster, saved); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

func TestAMemberSucceedsOneVoterAtMost(t *testing.T) {
	first, second := []string{"10.0.0.1:7827"}, []string{"10.0.0.2:7827"}
	voters := []voter{{Name: "b", Addrs: first}, {Name: "a"}, {Name: "c", Addrs: second}, {Name: "d", Addrs: second}}
	if got := namesOf(absentVoters(voters, rosterOf("a x", time.Now()))); !slices.Equal(got, []string{"b", "d"}) {
		t.Errorf("absent: %v", got)
	}
}

func TestCopiesOfOneFileSucceedOneVoter(t *testing.T) {
	roster := rosterOf("x y a", time.Now())
	for _, m := range roster.Members {
		m.Entry.Tags = []protocol.Tag{{Key: protocol.TagFormerName, Value: "b"}}
	}
	roster.Members[2].Entry.Tags[0].Value = "c" // it already stands for a
	if got := namesOf(absentVoters(savedOf("a b c d").Voters, roster)); !slices.Equal(got, []string{"c", "d"}) {
		t.Errorf("absent: %v", got)
	}
}

func TestProvisionalMembersAreNotSaved(t *testing.T) {
	if got := namesOf(votersOf(rosterOf("a b:down c:left-before x:provisional", time.Now()))); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("voters: %v", got)
	}
}

func TestAListedAddressVouchesForOneDoubtfulMember(t *testing.T) {
	roster := rosterOf("b:doubtful c:doubtful d:doubtful e:doubtful a", time.Now())
	m := roster.Members
	m[1].Entry.Addrs, m[2].Entry.Addrs = m[0].Entry.Addrs, m[4].Entry.Addrs
	knows := func(addrs []string) bool { return addrs[0] != m[3].Entry.Addrs[0] }
	if got := listedDoubtful(roster, nil, knows); !slices.Equal(got, []peer.ID{m[0].Entry.ID}) {
		t.Errorf("believed: %v", got)
	}
}

func TestTheVotersOfAnotherClusterAreIgnored(t *testing.T) {
	path, saved := filepath.Join(t.TempDir(), "members"), savedOf("a b c")
	saved.Cluster = "shop"
	if err := writeVoters(path, saved); err != nil {
		t.Fatal(err)
	}
	for cluster, want := range map[string]int{"shop": 3, "mail": 0} {
		if got, err := readVoters(path, cluster, &protocol.Entry{Name: "a"}); err != nil || len(got.Voters) != want {
			t.Errorf("%s: %+v, error %v", cluster, got, err)
		}
	}
}

func TestANodeThatCannotSaveItsMembersHasARisk(t *testing.T) {
	damaged := errors.New("damaged")
	readOnly := errors.New("read-only")
	for _, st := range []standing{{saveErr: readOnly}, {readErr: damaged, saveErr: readOnly}} {
		got := riskOf(census{Alive: 3}, Listing{All: 3}, st).GetSaw()
		if !strings.Contains(got, "cannot save its members (read-only)") {
			t.Errorf("risk: %q", got)
		}
	}
}
