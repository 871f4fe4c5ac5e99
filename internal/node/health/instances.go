package health

import (
	"fmt"
	"time"

	"github.com/starlingmesh/starling/internal/api/instances"
)

// joinWithin is the time after which an instance that is still starting without a sidecar is a problem.
const joinWithin = 2 * time.Minute

// instances returns a finding for each instance that discovery lists and that is no member.
func (f Facts) instances() (findings []Finding) {
	const what = "every instance is a member"
	var problems, notes []Finding
	for _, m := range f.Missing {
		finding := Finding{
			Name: CheckInstances, What: what, Nodes: []string{m.GetName()},
			Saw: fmt.Sprintf("%s (%s): %s", m.GetName(), m.GetState(), m.GetReason()),
			Fix: "read the log of its sidecar, and check that its port is open; on Kubernetes, restart a pod that has no " +
				"container named starling; if the instance was removed, remove it from the discovery source",
		}
		if m.GetState() == string(instances.Starting) && seconds(m.GetListedSeconds()) < joinWithin {
			finding.OK, finding.Fix = true, "wait until it has started"
			notes = append(notes, finding)
		} else {
			problems = append(problems, finding)
		}
	}
	findings = append(problems, notes...)
	if more := len(findings) - findingsMax; more > 0 {
		findings = append(findings[:findingsMax], Finding{
			Name: CheckInstances, OK: len(problems) <= findingsMax, What: what,
			Saw: fmt.Sprintf("%d more are missing", more), Fix: "run `starling members` to list them",
		})
	}
	if f.Stale != "" {
		findings = append(findings, Finding{
			OK: true, What: "the list of instances is current", Saw: f.Stale,
			Fix: "calls use the last list; `starling discover` shows the error of the source",
		})
	}
	return findings
}
