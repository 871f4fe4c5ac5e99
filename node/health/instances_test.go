package health

import (
	"strconv"
	"strings"
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAPodThatIsNotReadyIsAProblemIfItsSidecarWentDown(t *testing.T) {
	f := Facts{
		Down:    []Down{{Name: "dead"}},
		Missing: []*starlingv1.MissingInstance{{Name: "dead", State: "starting"}, {Name: "new", State: "starting"}},
	}
	got := f.instances()
	if len(got) != 2 || got[0].OK || !got[1].OK || !strings.HasPrefix(got[0].Saw, "dead (not ready)") {
		t.Errorf("got %+v", got)
	}
}

func TestOfThousandsOfMissingInstancesOnlyTheFirstProblemsAreDescribed(t *testing.T) {
	const many = 5000
	f := Facts{Missing: []*starlingv1.MissingInstance{{Name: "new", State: "starting"}}}
	for n := range many {
		f.Missing = append(f.Missing, &starlingv1.MissingInstance{Name: strconv.Itoa(n), State: "serving"})
	}
	got := f.instances()
	if len(got) != findingsMax+1 || got[0].OK || got[0].Nodes[0] != "0" {
		t.Fatalf("got %d findings, the first is %+v", len(got), got[0])
	}
	rest := got[findingsMax]
	if rest.OK || rest.Saw != "4991 more are missing" || len(rest.Nodes) != 4991 || rest.Nodes[4990] != "new" {
		t.Errorf("the last finding has OK %v, %q and %d names", rest.OK, rest.Saw, len(rest.Nodes))
	}
	if allocations := testing.AllocsPerRun(1, func() { f.instances() }); allocations >= many {
		t.Errorf("%v allocations for %d instances", allocations, many)
	}
}
