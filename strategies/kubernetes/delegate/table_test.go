package delegate

import (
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
