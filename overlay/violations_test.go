package overlay

import (
	"fmt"
	"testing"
)

func TestTheLatestPeersAreKept(t *testing.T) {
	var table violationTable
	for i := range 2 * peersMax {
		table.Add("mallory", "10.0.0.7:1", "first")
		table.Add(fmt.Sprintf("node-%d", i), "10.0.0.8:1", "x")
	}
	table.Add("mallory", "10.0.0.7:2", "last")
	list := table.List()
	if len(list) != peersMax || list[0].Name != "mallory" || list[0].Host != "10.0.0.7" || list[0].Count != 2*peersMax+1 || list[0].Why != "last" {
		t.Errorf("%d peers, the first one is %+v", len(list), list[0])
	}
}
