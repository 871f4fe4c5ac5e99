package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// joinWithin is the time after which an instance that is still starting without a sidecar is a problem.
const joinWithin = 2 * time.Minute

// OtherClusterFix is the remedy for a listed address at which a node of another cluster may run.
const OtherClusterFix = "if it belongs to another cluster, such as another Compose project on this network, " +
	"give each cluster its own name in discovery.sources, for example a network alias"

// MayBeOtherCluster reports whether a connection has failed like one to a node of another cluster.
func MayBeOtherCluster(c overlay.Cause) bool {
	return c == overlay.CauseKey || c == overlay.CauseOurs || c == overlay.CauseCluster
}

const everyInstanceIsAMember = "every instance is a member"

const moreAreMissing = "%d more are missing"

// CountsMissing reports whether a finding, or a problem in [Stats], only counts the instances that others do not name.
// If so, it returns the number of all missing instances.
func CountsMissing(saw string) (missing int, ok bool) {
	_, err := fmt.Sscanf(strings.TrimPrefix(saw, CheckInstances+": "), moreAreMissing, &missing)
	return findingsMax + missing, err == nil
}

// instances returns a finding for each instance that discovery lists and that is no member. Thousands can be missing,
// so it describes only those that are shown.
func (f Facts) instances() (findings []Finding) {
	down := map[string]bool{}
	for _, d := range f.Down {
		down[d.Name] = true
	}
	var problems, notes []*starlingv1.MissingInstance
	for _, m := range f.Missing {
		isNew := !down[m.GetName()] && seconds(m.GetListedSeconds()) < joinWithin
		if isNew && m.GetState() == string(instances.Starting) {
			notes = append(notes, m)
		} else {
			problems = append(problems, m)
		}
	}
	var omitted []string
	for n, m := range slices.Concat(problems, notes) {
		if n >= findingsMax {
			omitted = append(omitted, m.GetName())
			continue
		}
		finding := f.instance(m)
		if n >= len(problems) {
			finding.OK, finding.Fix = true, "if it is new, wait until it is ready; otherwise check its machine"
		}
		findings = append(findings, finding)
	}
	if len(omitted) > 0 {
		findings = append(findings, Finding{
			Name: CheckInstances, OK: len(problems) <= findingsMax, What: everyInstanceIsAMember, Nodes: omitted,
			Saw: fmt.Sprintf(moreAreMissing, len(omitted)), Fix: "run `starling members` to list them",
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

// instance describes an instance that is no member as a problem.
func (f Facts) instance(m *starlingv1.MissingInstance) Finding {
	finding := Finding{
		Name: CheckInstances, What: everyInstanceIsAMember, Nodes: []string{m.GetName()},
		Saw: fmt.Sprintf("%s (%s): %s", m.GetName(), api.DescribeMissing(m.GetState()), m.GetReason()),
		Fix: "read the log of its sidecar, and check that its port is open; on Kubernetes, restart a pod that has no " +
			"container named starling; if the instance was removed, remove it from the discovery source",
	}
	// The log and the port of a sidecar that rejects this one are in order.
	isRejecting := func(c Contact) bool { return c.Outcome == Rejected && slices.Contains(c.addrs, m.GetAddress()) }
	if n := slices.IndexFunc(f.Contacts, isRejecting); n >= 0 {
		finding.Saw = strings.TrimSuffix(finding.Saw, "; "+OtherClusterFix)
		finding.Fix = f.Contacts[n].Fix
	}
	return finding
}

// addressless returns a finding for each source that lists names without an address.
func (f Facts) addressless() (findings []Finding) {
	for _, s := range f.Sources {
		if len(s.Addressless) > 0 {
			findings = append(findings, Addressless(s.Name, s.Addressless))
		}
	}
	return findings
}

// Addressless returns the finding for the SRV targets of a source that have no address.
func Addressless(source string, targets []string) Finding {
	return Finding{
		Name: CheckInstances, What: "every SRV target has an address", Nodes: targets,
		Saw: "discovery source " + source + " finds no address for " + human.ShortList(targets),
		Fix: "give each target an address of the configured family, or remove its SRV record; " +
			"in a zone file, a full name needs a final dot",
	}
}

// truncated returns a note for each source whose last response was truncated.
func (f Facts) truncated() (notes []Finding) {
	for _, s := range f.Sources {
		if s.IsTruncated {
			notes = append(notes, Finding{
				OK: true, What: "discovery lists all instances",
				Saw: "the response of source " + s.Name + " was truncated, so calls may overlook an instance without a sidecar",
				Fix: "allow TCP connections to the name servers, or use another kind of source",
			})
		}
	}
	return notes
}
