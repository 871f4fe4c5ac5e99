package health

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/cgroup"
)

// counts has counters of this process at one time.
type counts struct {
	at        time.Time
	delays    uint64 // see lag.Stats
	throttled uint64 // see throttled
	overdue   uint64 // see rpc.Overdue
	served    uint64 // requests for applications
}

// history has the counters of the last minute, oldest first.
type history []counts

const (
	historyFor   = time.Minute
	historyEvery = 5 * time.Second
)

// add adds the present counters. It returns by how much they have increased in the last minute.
func (h *history) add(now counts) counts {
	*h = slices.DeleteFunc(*h, func(c counts) bool { return now.at.Sub(c.at) > historyFor })
	if n := len(*h); n == 0 || now.at.Sub((*h)[n-1].at) >= historyEvery {
		*h = append(*h, now)
	}
	first := (*h)[0]
	return counts{
		at: first.at, delays: now.delays - first.delays, throttled: now.throttled - first.throttled,
		overdue: now.overdue - first.overdue, served: now.served - first.served,
	}
}

// throttled returns how often a CPU limit has stopped this process, or another one in its cgroups.
func throttled(root fs.FS) (total uint64) {
	for _, text := range cgroup.Read(root, "cpu.stat", "cpu", "cpu.stat") {
		for line := range strings.Lines(text) {
			var n uint64
			if _, err := fmt.Sscanf(line, "nr_throttled %d", &n); err == nil {
				total += n
			}
		}
	}
	return total
}

// addRecent adds the facts about the last minute.
func (d *Doctor) addRecent(f *Facts) {
	overdue, mesh := d.Calls.Overdue(), d.Mesh.Stats()
	f.StateFull = f.Now.Before(mesh.Core.State.FullUntil)
	for _, g := range mesh.Core.State.Groups {
		f.Groups = append(f.Groups, Group{Name: g.Name, Nodes: g.Nodes, Silent: namesOf(d.Mesh.Roster(), g.Silent)})
	}
	partition, conflicts := d.Calls.Entries.BothSides()
	f.PartitionEnded, f.Conflicts = partition.Until, conflicts
	f.Deleted = d.Calls.Entries.Deleted()
	saver := d.Saver.Status()
	f.Saved = Saved{Folder: saver.Folder, Error: saver.Error, IsVolatile: d.IsFolderVolatile}
	f.Unused = d.Saver.Unused()
	if f.Saved.Folder != "" { // only Saved.written needs it, and it takes time in a large cluster
		risk := d.Calls.Members.Risk()
		f.HasUnsavedMembers = risk != nil && risk.GetCause() != CauseSeeds
	}
	now := counts{at: f.Now, delays: mesh.Lag.Delays, throttled: throttled(os.DirFS("/")), overdue: overdue.Count}
	for _, c := range d.Calls.Counters() {
		if c.Name == "served" {
			now.served += c.Value
		}
	}
	recent := d.history.add(now)
	f.Losses = d.Calls.Losses()
	f.Overload = mesh.Core.Overload.String()
	f.Delays, f.Throttled, f.Overdue, f.Served, f.LastOverdue = recent.delays, recent.throttled, recent.overdue, recent.served, overdue.Last
}
