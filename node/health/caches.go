package health

import (
	"fmt"
	"slices"

	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
)

// doubtFindings reports the caches whose entries expire early. Those with the same cause share a finding.
func doubtFindings(doubts []rpc.Doubt) (findings []Finding) {
	for len(doubts) > 0 {
		first := doubts[0]
		hasSameCause := func(d rpc.Doubt) bool { return d.Problem == first.Problem }
		var names []string
		for _, d := range doubts {
			if hasSameCause(d) {
				names = append(names, d.Cache)
			}
		}
		doubts = slices.DeleteFunc(slices.Clone(doubts), hasSameCause)
		findings = append(findings, Finding{
			Name: CheckInstances, What: "caches get the invalidations of each instance", Nodes: first.Instances,
			Cause: CauseDoubt, Saw: first.Problem,
			Fix: fmt.Sprintf("until then, entries of %s live only %v, and are loaded more often",
				human.ShortList(names), api.CacheBound),
		})
	}
	return findings
}
