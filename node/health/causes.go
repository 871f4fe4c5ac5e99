package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/rpc/api"
)

// One event fails several checks. This file finds the event, so that `starling check` and the web UI report it once.

// The causes of findings, besides those of a failed connection, which are the values of [overlay.Cause].
const (
	CauseLocal     = "local"     // this node lacks its network, or a fault cuts its connections on purpose
	CauseMissing   = "missing"   // discovery lists an instance that is no member, and no connection has shown why
	CauseAbsent    = "absent"    // calls leave out instances
	CauseUnreached = "unreached" // this node cannot open connections to living members
	CauseDoubt     = "doubt"     // invalidations may not arrive
	CauseDrained   = "drained"   // other members drain
	CauseKept      = "kept"      // this node keeps the requests that an instance has missed
	CauseSeeds     = api.CauseSeeds
)

// The kinds of findings that stand for several causes.
const (
	kindRejected   = "rejected"   // a node has replied, and does not accept this one or is not accepted
	kindConnection = "connection" // any other failed connection
)

// likeliest has the kinds of findings about nodes that are not reached. Each can be the reason for the later ones.
var likeliest = []string{
	CauseLocal, kindRejected, CheckDown, kindConnection, CauseAbsent, CheckPartition, CauseMissing, CheckReach,
	CheckJoined, CheckInstances, CheckPings, CheckSuspects, CheckKeys, CheckMajority, CheckLinks, CheckExpected,
	CauseDoubt,
}

func (f Finding) isOfConnection() bool { return overlay.Cause(f.Cause).Text() != "" }

func (f Finding) kind() string {
	switch cause := overlay.Cause(f.Cause); {
	case f.isOfConnection() && cause.Replied() && cause != overlay.CauseService: // that one can be a node that hangs
		return kindRejected
	case f.isOfConnection():
		return kindConnection
	case slices.Contains(likeliest, f.Cause):
		return f.Cause
	default:
		return f.Name
	}
}

// rankOf returns the place of a kind in likeliest. All other kinds come last.
func rankOf(kind string) int {
	if n := slices.Index(likeliest, kind); n >= 0 {
		return n
	}
	return len(likeliest)
}

// A Report is a finding with the others that follow from it.
type Report struct {
	Finding
	Effects []Finding

	about map[string]bool // the nodes of all these findings
}

// ByCause returns a report for each cause, the likeliest first. Each note and each passed check that does not follow
// from a cause is a report too.
func ByCause(findings []Finding) (reports []*Report) {
	byRank := func(a, b Finding) int { return cmp.Compare(rankOf(a.kind()), rankOf(b.kind())) }
	failed := slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return f.OK })
	passed := slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool { return !f.OK })
	slices.SortStableFunc(failed, byRank)
	explained := map[string]bool{}
	for _, f := range slices.Concat(failed, passed) {
		n, isRanked := -1, rankOf(f.kind()) < len(likeliest)
		if isRanked {
			n = slices.IndexFunc(reports, func(r *Report) bool { return r.explains(f, explained) })
		}
		if n < 0 {
			n = len(reports)
			reports = append(reports, &Report{Finding: f, about: map[string]bool{}})
		} else {
			reports[n].add(f)
		}
		if !f.OK && isRanked {
			for _, name := range f.Nodes {
				explained[name] = true
				reports[n].about[name] = true
			}
		}
	}
	return reports
}

// explains reports whether a finding follows from the report. explained has the nodes of all reports so far.
func (r *Report) explains(f Finding, explained map[string]bool) bool {
	own, other := rankOf(r.kind()), rankOf(f.kind())
	isUnexplained := func(name string) bool { return !explained[name] }
	isAboutItsNodes := slices.ContainsFunc(f.Nodes, func(name string) bool { return r.about[name] }) &&
		!slices.ContainsFunc(f.Nodes, isUnexplained)
	switch {
	case r.OK, f.OK && f.Fix == "":
		return false
	case f.OK:
		return isAboutItsNodes || (r.kind() == kindRejected && f.kind() == kindRejected)
	case f.Cause != "" && f.Cause == r.Cause:
		return true
	case own >= other && r.Name != CheckDown, f.isOfConnection() && r.isOfConnection():
		return false
	default: // a finding without nodes is about this node, and so about its way to all others
		return len(r.Nodes) == 0 || len(f.Nodes) == 0 || isAboutItsNodes
	}
}

// add adds an effect. That members are down does not show why, so the first effect that knows more gives the remedy.
func (r *Report) add(f Finding) {
	if r.Name == CheckDown && len(r.Effects) == 0 && !f.OK && rankOf(f.kind()) <= rankOf(CauseMissing) {
		r.Cause, r.Fix = f.Cause, f.Fix
	}
	r.Effects = append(r.Effects, f)
}

// subjects begin the facts that make sense only next to the condition of their check.
var subjects = map[string]string{
	CheckJoined: "this node has not joined: ", CheckMajority: "this node has no majority: ", CheckPings: "ping: ",
	CheckLinks: "this node is ", CheckSuspects: "members: ", CheckExpected: "members: ",
}

// Consequences returns a line for each effect. Those for single instances come last, because there can be many.
func (r *Report) Consequences() []string {
	var lines, ofInstances []string
	for _, f := range r.Effects {
		switch {
		case f.What == everyInstanceIsAMember:
			ofInstances = append(ofInstances, f.Saw)
		case f.Cause == CauseDoubt:
			lines = append(lines, f.Fix)
		default:
			lines = append(lines, subjects[f.Name]+f.Saw)
		}
	}
	return append(lines, ofInstances...)
}

// OrOtherCluster ends the remedy for a rejected key. A node cannot distinguish a wrong key from that of another cluster
// with the same name in discovery, and the same key would merge those two.
const OrOtherCluster = "; if that is another cluster, give each cluster its own name in discovery.sources"

// connectionFix returns the remedy for failed connections to some nodes.
func connectionFix(cause overlay.Cause, names []string) string {
	switch cause {
	case overlay.CauseKey:
		return "use the same security.key and cluster, or the same authority_file, on this node and on " + list(names) +
			OrOtherCluster
	case overlay.CauseRefused:
		return "start the sidecar of " + list(names) + ", or remove it from discovery if it is retired"
	case overlay.CauseSilent:
		return fmt.Sprintf("open the firewalls between this node and %s, or start what is down; "+
			"this node cannot distinguish the two", list(names))
	default:
		return cause.Remedy()
	}
}
