package page

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// One event fails several checks, on several nodes. This file joins these findings, so that the headline counts events.

const (
	// downFor is how long a member that is down is a problem. After that it was probably replaced by another one. The
	// list of members shows it for a day.
	downFor = time.Hour
	// namesMax is the maximum number of names in a finding.
	namesMax = 5
	// alsoMax is the maximum number of further findings that a problem shows.
	alsoMax = 5
	// checkDown is the name of the page's own check.
	checkDown = "down"
	// whatMember is the condition of a finding about an instance that is not a member.
	whatMember = "every instance is a member"
	// whatSource begins the condition of a finding about a discovery source.
	whatSource = "discovery source "
	// whatOthers is the condition of the findings that other nodes have replied.
	whatOthers = "no other node reports a problem"
)

// effects are the checks that fail because other members have failed.
var effects = []string{health.CheckJoined, health.CheckLinks, health.CheckMajority}

// A problem is a finding with the other ones that have the same cause. If OK is set, it is a note or a passed check.
type problem struct {
	OK   bool     `json:"ok"`
	What string   `json:"what"`
	Saw  string   `json:"saw"`
	Fix  string   `json:"fix,omitempty"`
	Also []string `json:"also,omitempty"`
}

// problems returns the findings of this node and of the others, with one problem for each cause.
func problems(v *View, nodes map[string]*health.NodeSample, now time.Time) []*problem {
	down := downFinding(v.Members, now)
	self := v.Status.GetSelf().GetNodeId()
	others := nodeFindings(nodes, self)
	findings := slices.Concat([]health.Finding{down}, v.Findings, others, disconnectNote(nodes, self))
	findings = slices.DeleteFunc(findings, health.Finding.IsAboutSeeds) // see seedsNote
	causes := newCauses(findings, v.Members)
	// A problem begins with the finding that describes its cause.
	follows := func(f health.Finding) bool { return causes.of(f) != cmp.Or(f.Name, f.What) }
	findings = slices.Concat(
		slices.DeleteFunc(slices.Clone(findings), follows),
		slices.DeleteFunc(findings, func(f health.Finding) bool { return !follows(f) }),
	)
	var list []*problem
	byCause := map[string]*problem{}
	for _, f := range findings {
		cause := causes.of(f)
		first := byCause[cause]
		switch {
		case first == nil || f.OK && !follows(f):
			list = append(list, &problem{OK: f.OK, What: f.What, Saw: heading(f, v), Fix: f.Fix})
			if !f.OK {
				byCause[cause] = list[len(list)-1]
			}
		case cause == checkDown && f.Name == health.CheckPartition:
			first.Fix = f.Fix // it fits better than the advice for one node
		case follows(f) && f.Name == health.CheckInstances:
			first.addInstances(f, cause == checkDown && !causes.failed[health.CheckPartition])
		case follows(f) && f.Name == health.CheckSuspects:
			// It would only repeat the names.
		case f.Name == health.CheckMajority:
			first.Also = slices.Insert(first.Also, 0, "This node has no majority: "+f.Fix)
		case f.Name == health.CheckLinks:
			first.Also = append(first.Also, "This node is "+f.Saw)
		default:
			first.Also = append(first.Also, f.Saw)
		}
	}
	for _, p := range list {
		if more := len(p.Also) - alsoMax; more > 0 {
			p.Also = append(p.Also[:alsoMax], fmt.Sprintf("and %d more", more))
		}
	}
	return list
}

// addInstances adds a finding about the instances of the members that the problem names. Its remedy fits their kind of
// discovery, so it replaces the general advice if that is allowed.
func (p *problem) addInstances(f health.Finding, mayReplace bool) {
	replaces := mayReplace && !f.OK && p.Fix == downAdvice()
	if replaces {
		p.Fix = f.Fix
	}
	switch {
	case f.What == whatMember: // it would only repeat the names
	case replaces:
		p.Also = slices.Insert(p.Also, 0, f.Saw)
	default:
		p.Also = slices.Insert(p.Also, 0, f.Saw+"; "+f.Fix)
	}
}

// downAdvice returns the advice for the verdict `down`, in the form of a remedy.
func downAdvice() string {
	advice := strings.TrimSuffix(explanations()["down"][1], ".")
	return strings.ToLower(advice[:1]) + advice[1:]
}

// heading returns the facts of a finding with their subject. `starling check` prints them after the condition, so they
// often have none, as in "3 suspect". A problem of this node gets the form of those that other nodes reply.
func heading(f health.Finding, v *View) string {
	self := v.Status.GetSelf().GetName()
	switch {
	case f.Name == health.CheckSuspects && !f.OK:
		return human.Count(v.Status.GetSuspect(), "member is suspect", "members are suspect")
	case f.Name == health.CheckPings && !f.OK:
		return "Ping to all members: " + f.Saw
	case f.OK, len(f.Nodes) > 0, f.What == whatOthers:
		return f.Saw
	case strings.HasPrefix(f.What, whatSource):
		return self + ": " + strings.TrimSuffix(f.What, " works") + ": " + f.Saw
	case f.Name == "":
		return self + ": " + f.Saw
	default:
		return self + ": " + f.Name + ": " + f.Saw
	}
}

// seedsNote returns the note that discovery lists only some members. It stands near the sources, because in the
// banner it would make an ordinary configuration look broken.
func seedsNote(findings []health.Finding) string {
	if i := slices.IndexFunc(findings, health.Finding.IsAboutSeeds); i >= 0 {
		return findings[i].Saw + "; " + findings[i].Fix
	}
	return ""
}

// causes assigns findings to the event behind them.
type causes struct {
	failed       map[string]bool // by check
	down, silent map[string]bool // by the name of the node
}

func newCauses(findings []health.Finding, members []*starlingv1.MemberEvidence) causes {
	c := causes{failed: map[string]bool{}, down: map[string]bool{}, silent: map[string]bool{}}
	for _, m := range members {
		c.silent[m.GetMember().GetName()] = m.GetMember().GetStatus() == "suspect"
	}
	for _, f := range findings {
		c.failed[f.Name] = c.failed[f.Name] || !f.OK
		for _, name := range f.Nodes {
			c.down[name] = c.down[name] || f.Name == checkDown
			c.silent[name] = c.silent[name] || f.Name == health.CheckPings
		}
	}
	return c
}

// of returns the name of the check that describes the cause of a finding.
func (c causes) of(f health.Finding) string {
	own := cmp.Or(f.Name, f.What)
	isAbout := func(nodes map[string]bool) bool {
		return len(f.Nodes) > 0 && !slices.ContainsFunc(f.Nodes, func(name string) bool { return !nodes[name] })
	}
	var possible []string
	switch {
	case f.OK && f.Fix == "":
	case isAbout(c.down):
		possible = []string{checkDown}
	case isAbout(c.silent), f.Name == health.CheckSuspects:
		possible = []string{health.CheckPings, health.CheckSuspects}
	case f.OK:
	case slices.Contains(effects, f.Name):
		possible = []string{checkDown, health.CheckPings, health.CheckSuspects, health.CheckReach, health.CheckJoined}
	case f.Name == health.CheckFaults && (strings.Contains(f.Saw, " cut ") || strings.Contains(f.Saw, " stall ")):
		possible = []string{checkDown, health.CheckPings, health.CheckSuspects, health.CheckReach}
	}
	for _, check := range possible {
		if c.failed[check] {
			return check
		}
	}
	return own
}

// downFinding returns a finding about the members that went down.
func downFinding(members []*starlingv1.MemberEvidence, now time.Time) health.Finding {
	f := health.Finding{Name: checkDown, What: "no member is down"}
	reason := ""
	for _, m := range members {
		if m.GetMember().GetStatus() == "down" && now.Sub(m.GetSince().AsTime()) < downFor {
			f.Nodes = append(f.Nodes, m.GetMember().GetName())
			reason = m.GetReason()
		}
	}
	switch len(f.Nodes) {
	case 0:
		f.OK, f.Saw = true, "0 down"
		return f
	case 1:
		f.Saw = f.Nodes[0] + " is down: " + reason
	default:
		f.Saw = fmt.Sprintf("%d members are down: %s", len(f.Nodes), human.List(f.Nodes, namesMax))
	}
	f.Fix = downAdvice()
	return f
}

// nodeFindings returns a finding for each problem that other nodes have replied. This node has findings of its own.
func nodeFindings(nodes map[string]*health.NodeSample, self string) []health.Finding {
	names := map[string][]string{} // by problem
	replied := 0
	for _, n := range nodes {
		if !n.Replied || n.ID == self {
			continue
		}
		replied++
		for _, p := range n.Problems {
			names[p] = append(names[p], n.Name)
		}
	}
	var findings []health.Finding
	for _, p := range slices.Sorted(maps.Keys(names)) {
		slices.Sort(names[p])
		check, _, _ := strings.Cut(p, ": ")
		if !slices.ContainsFunc(health.Checks, func(c [2]string) bool { return c[0] == check }) {
			check = "other" // so the number of problems has a limit, whatever the nodes reply
		}
		findings = append(findings, health.Finding{
			Name: check, What: whatOthers, Saw: human.List(names[p], namesMax) + ": " + p,
			Fix: "run `starling check` on the node, and read its log",
		})
	}
	if len(findings) == 0 && replied > 0 {
		return []health.Finding{{OK: true, What: whatOthers, Saw: fmt.Sprintf("%d replied", replied)}}
	}
	return findings
}

// disconnectNote returns one note about all other nodes on which an application has disconnected, if there are any.
func disconnectNote(nodes map[string]*health.NodeSample, self string) []health.Finding {
	var texts []string
	for _, n := range nodes {
		if n.Disconnected != "" && n.ID != self {
			texts = append(texts, n.Name+": "+n.Disconnected)
		}
	}
	if len(texts) == 0 {
		return nil
	}
	slices.Sort(texts)
	return []health.Finding{health.DisconnectNote(human.List(texts, namesMax))}
}
