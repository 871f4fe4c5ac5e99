package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay"
)

// Stranger is a node whose connections this node has rejected.
type Stranger struct {
	Host  string
	Cause overlay.Cause
	Count uint64
	Last  time.Time
}

// strangerFor is how long a rejected node is shown.
const strangerFor = 10 * time.Minute

// strangers returns a note for each of the latest rejected nodes. It is not a problem of this node, and perhaps not of its cluster.
func (f Facts) strangers() (notes []Finding) {
	latest := slices.SortedFunc(slices.Values(f.Strangers), func(a, b Stranger) int { return b.Last.Compare(a.Last) })
	for _, s := range latest[:min(len(latest), shown)] {
		if ago := f.Now.Sub(s.Last); ago < strangerFor {
			notes = append(notes, Finding{
				OK: true, What: "other nodes are accepted", Cause: string(s.Cause),
				Saw: fmt.Sprintf("%s was rejected %s ago (attempts: %d): %s", s.Host, span(ago), s.Count, s.Cause.Text()),
				Fix: "if this node should be a member: " + s.Cause.Remedy() + "; otherwise ignore this",
			})
		}
	}
	return notes
}

// Down is a member that is down.
type Down struct {
	Name  string
	Since time.Time
}

const (
	// together is the time in which members go down that fail for the same reason. Nodes need up to some seconds to detect a failure.
	together = 15 * time.Second
	// partitionFor is how long such members are a problem, and partitionNote how long they are shown. They may have been replaced.
	partitionFor, partitionNote = 10 * time.Minute, time.Hour
)

// partition returns a finding if several members went down together.
func (f Facts) partition() []Finding {
	down := slices.SortedFunc(slices.Values(f.Down), func(a, b Down) int { return a.Since.Compare(b.Since) })
	down = slices.DeleteFunc(down, func(d Down) bool { return f.Now.Sub(d.Since) > partitionNote })
	var group []Down
	for i, first := range down {
		end := i
		for end < len(down) && down[end].Since.Sub(first.Since) <= together {
			end++
		}
		if end-i > len(group) {
			group = down[i:end]
		}
	}
	if len(group) < 2 {
		return nil
	}
	names := make([]string, 0, len(group))
	for _, d := range group {
		names = append(names, d.Name)
	}
	slices.Sort(names)
	ago := f.Now.Sub(group[len(group)-1].Since)
	return []Finding{{
		Name: CheckPartition, OK: ago > partitionFor, What: "no members went down together", Nodes: names,
		Saw: fmt.Sprintf("%d of %d members went down together %s ago: %s", len(group), len(f.Nodes)+len(f.Down), span(ago), list(names)),
		Fix: "this is a network partition, or a machine with several nodes has failed; run `starling check` on one of them",
	}}
}

const (
	// exchangeFor is the time after a partition in which nodes exchange their entries.
	exchangeFor = 5 * time.Second
	// conflictsFor is how long conflicts are a problem. This is shorter than the delay of the alert, because applications may not need the
	// values that have lost.
	conflictsFor = 5 * time.Minute
)

// conflicts returns a finding if both sides of a partition have changed the same keys of the replicated state.
func (f Facts) conflicts() []Finding {
	ago := f.Now.Sub(f.PartitionEnded)
	if f.Conflicts == 0 || ago < exchangeFor || ago > partitionNote {
		return nil
	}
	return []Finding{{
		Name: CheckConflicts, OK: ago > conflictsFor, What: "no key was changed on both sides of a partition",
		Saw: fmt.Sprintf("keys with different values from both sides of the partition that ended %[2]s ago: %[1]d", f.Conflicts, span(ago)),
		Fix: "run `starling state conflicts` to see the values; if the wrong one has won, write the right one again; merge the values of siblings",
	}}
}
