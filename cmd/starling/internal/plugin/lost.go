package plugin

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/node/health"
)

// Each sidecar reports each pod of a lost node, in several checks, and advises what cannot be done there. The plugin
// knows the cause, so it prints that instead.

const (
	othersPass = "the other sidecars pass their checks"
	// onLostNode ends the finding for the pods of a lost node.
	onLostNode = ", which does not respond"
)

// A report is the result of all checks.
type report struct {
	findings []*finding
	stats    map[string]health.Stats // by pod
	// living and dead are the pods of the release, by the state of their node.
	living, dead []*corev1.Pod
}

// namedIn returns the names of the pods that a text mentions. A sidecar can append the namespace to a name.
func namedIn(text string, pods []*corev1.Pod) (names []string) {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" ,;:()", r) })
	for _, pod := range pods {
		if slices.Contains(words, pod.Name) || slices.Contains(words, pod.Name+"."+pod.Namespace) {
			names = append(names, pod.Name)
		}
	}
	return names
}

// isConsequence reports whether a problem concerns only the pods of lost nodes.
func (r *report) isConsequence(saw string) bool {
	if missing, isRest := health.CountsMissing(saw); isRest {
		return missing <= len(r.dead)
	}
	return len(namedIn(saw, r.dead)) > 0 && len(namedIn(saw, r.living)) == 0
}

// condensed returns the findings without those that follow from a lost node.
func (r *report) condensed() []*finding {
	if len(r.dead) == 0 {
		return r.findings
	}
	var kept []*finding
	cause := &finding{}
	for n, named := range health.Named(r.findings, nil, nil) {
		f := r.findings[n]
		switch {
		case f.GetWhat() == isReady && strings.HasSuffix(f.GetSaw(), onLostNode):
			cause = &finding{What: isReady, Saw: f.GetSaw(), Fix: f.GetFix()}
			kept = append(kept, cause)
		case f.GetWhat() == othersPass:
			pod, _, _ := strings.Cut(f.GetSaw(), ": ")
			if rest := slices.DeleteFunc(slices.Clone(r.stats[pod].Problems), r.isConsequence); len(rest) > 0 {
				kept = append(kept, &finding{What: othersPass, Saw: pod + ": " + strings.Join(rest, "; "), Fix: f.GetFix()})
			}
		case named.Name == health.CheckMajority && !f.GetOk() && len(r.dead) >= len(r.living):
			cause.Saw += "; the remaining pods have no majority"
		case f.GetFix() == "" || !r.isConsequence(f.GetSaw()):
			kept = append(kept, f)
		}
	}
	if len(kept) < len(r.findings) {
		cause.Fix += "   # -o json also lists the consequences, such as failed pings"
	}
	return kept
}

// withholdForce replaces the advice to forget members by force if Kubernetes still lists their pods. They may be
// running behind a partition, and discovery would still count them. asked is the pod that gave the advice.
func (n *namespace) withholdForce(ctx context.Context, findings []*finding, asked string, listed []*corev1.Pod) {
	advises := func(hint string) bool { return strings.Contains(hint, "starling forget --force") }
	for _, f := range findings {
		if !advises(f.GetFix()) {
			continue
		}
		var list struct {
			Members []struct{ Name, Status string }
		}
		_ = n.query(ctx, asked, &list, "members", "--gone") // without them, the advice stays
		absent := []string{f.GetFix()}                      // it names the members from before a restart
		var alive []string
		for _, m := range list.Members {
			switch m.Status {
			case "down":
				absent = append(absent, m.Name)
			case "alive":
				alive = append(alive, m.Name)
			}
		}
		absent = slices.DeleteFunc(absent, func(name string) bool { return slices.Contains(alive, name) })
		if names := namedIn(strings.Join(absent, " "), listed); len(names) > 0 {
			f.Fix = "Kubernetes still lists " + human.List(names, namedMax) + ", which this sidecar does not reach; " +
				"repair their nodes or the network, or delete a node whose machine is gone for good"
		}
	}
}
