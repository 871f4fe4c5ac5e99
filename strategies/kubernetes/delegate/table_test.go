package delegate

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// Each change of an endpoint slice converts all of its pods again.
func TestATableKeepsNoOldCopyOfAnUnchangedPod(t *testing.T) {
	updateAt := func(version uint64) *Update {
		pod := discovery.Candidate{Key: "pod", Addrs: []string{"10.0.0.1:7827"}}
		return &Update{Version: version, Candidates: []discovery.Candidate{pod}}
	}
	pods := table{}
	pods.update(time.Time{}, updateAt(1))
	again := updateAt(2)
	changed, removed := pods.update(time.Time{}, again)
	if len(changed)+len(removed) > 0 || pods["pod"].version != 1 {
		t.Errorf("changed %v, removed %v, table %v; want no change", changed, removed, pods)
	}
	if &pods["pod"].candidate.Addrs[0] != &again.Candidates[0].Addrs[0] {
		t.Error("the table keeps the addresses of the first update")
	}
}

func TestAFullTableTakesOnlyChangesOfItsOwnPods(t *testing.T) {
	pods := make(table, tableMax)
	for i := range tableMax {
		pods[strconv.Itoa(i)] = entry{hash: 1}
	}

	pods.apply(time.Time{}, 2, []discovery.Candidate{{Key: "1"}, {Key: "new"}}, []string{"2", "unknown"})

	if len(pods) != tableMax || pods["1"].version != 2 || pods["2"].version != 2 {
		t.Errorf("the table has %d entries, among them %v and %v", len(pods), pods["1"], pods["2"])
	}
}

func TestOnlyNewsInAnUpdateAreChanges(t *testing.T) {
	pods := table{}
	pods.apply(time.Time{}, 1, []discovery.Candidate{{Key: "moved"}, {Key: "gone"}}, []string{"long gone"})
	pods.apply(time.Time{}, 9, []discovery.Candidate{{Key: "added later"}}, []string{"removed later"})
	u := Update{Version: 5, Candidates: []discovery.Candidate{{Key: "moved", Host: "b"}, {Key: "removed later"}}}

	changed, removed := pods.update(time.Time{}, &u)

	if got := fmt.Sprint(keysOf(changed), removed); got != "[moved] [gone]" {
		t.Errorf("the changed and the removed pods are %s", got)
	}
	if u.Find("gone") != nil || u.Find("moved") == nil {
		t.Error("the update finds the wrong pods")
	}
}

func TestEachPartOfAPodChangesTheHash(t *testing.T) {
	labels := map[string]string{"a": "b"}
	for _, c := range []discovery.Candidate{
		{Key: "a"}, {Host: "a"}, {Addrs: []string{"a"}}, {Labels: labels}, {PodLabels: labels},
		{Ready: discovery.No}, {Serving: discovery.No}, {Terminating: discovery.No},
	} {
		if hashOf(&c) == hashOf(&discovery.Candidate{}) {
			t.Errorf("%+v has the hash of an empty pod", c)
		}
	}
}

func TestAMessageThatExpandsBeyondItsLimitIsRejected(t *testing.T) {
	m := message{Err: strings.Repeat("a", messageMax)}
	if _, err := decode(m.encode()); err == nil {
		t.Error("the message was decoded")
	}
}
