package members

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func numberedVoters(from, to int) (voters []voter) {
	for n := from; n < to; n++ {
		voters = append(voters, voter{ID: fmt.Sprint(n), Name: fmt.Sprint("n", n)})
	}
	return voters
}

// change offers new voters to the file, and reports whether it was written.
func (f *membersFile) change(now time.Time, voters []voter) bool {
	content := f.due(now, f.written.with(now, voters), false)
	if content != nil {
		f.wrote(content)
	}
	return content != nil
}

func TestADeploymentWritesTheMembersFileRarely(t *testing.T) {
	now := time.Now()
	f := &membersFile{written: &savedVoters{Voters: numberedVoters(0, 100)}}
	writes := 0
	for step := 1; step <= 200; step++ {
		now = now.Add(time.Second)
		if f.change(now, numberedVoters(step/2, 100+(step+1)/2)) {
			writes++
		}
	}
	if writes > 20 {
		t.Errorf("200 changes cause %d writes", writes)
	}
	if f.due(now, f.latest, true) != f.latest || f.due(now.Add(exactAfter), f.latest, false) != f.latest {
		t.Error("a stop or a quiet time does not save the exact members")
	}
}

func TestASmallClusterSavesEachChangeAtOnce(t *testing.T) {
	f := &membersFile{written: &savedVoters{Voters: numberedVoters(0, 18)}}
	if !f.change(time.Now(), numberedVoters(0, 19)) || f.written.Lag > 0 {
		t.Errorf("the file has %+v", f.written)
	}
}

// The newest members keep the smallest possible majority. All others restart behind a partition, even those that left.
func TestACrashBeforeADelayedWriteGivesNoSecondMajority(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	now := time.Now()
	from, to := 0, 40
	f := &membersFile{written: &savedVoters{Voters: numberedVoters(from, to)}}
	for range 200 {
		from += rng.IntN(2)
		to += rng.IntN(2)
		voters := numberedVoters(from, to)
		f.change(now, voters)
		majority := namesOf(voters[(len(voters)-1)/2:])
		others := slices.DeleteFunc(namesOf(f.written.Voters), func(n string) bool { return slices.Contains(majority, n) })
		roster := rosterOf(strings.Join(others, " "), now)
		if lacksEvidence(roster, f.written, Listing{}, func([]string) bool { return false }) == "" {
			t.Fatalf("both %v and %v have a majority", majority, others)
		}
	}
}
