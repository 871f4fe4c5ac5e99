package health

import (
	"fmt"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// delaysMax is the number of long delays in a minute at which the check fails. A few are normal, for example while a machine starts
// many processes.
const delaysMax = 20

// cpu checks whether this process runs when it should.
func (f Facts) cpu() Finding {
	c := Finding{
		Name: CheckCPU, OK: f.Delays < delaysMax, What: "the sidecar gets enough CPU time", Saw: fmt.Sprintf("long delays in the last minute: %d", f.Delays),
		Fix: "find the process that uses the CPU of this machine; on a virtual machine, check its host as well",
	}
	if !c.OK && f.Throttled > 0 {
		c.Saw += fmt.Sprintf("; the CPU limit of its container throttled it %d times", f.Throttled)
		c.Fix = "raise the CPU limit of the sidecar's container or service"
	}
	return c
}

// overload returns a note while the overlay adapts to an overload.
func (f Facts) overload() []Finding {
	cause := map[string]string{"node": "this node runs late", "cluster": "several members respond late"}[f.Overload]
	if cause == "" {
		return nil
	}
	return []Finding{{
		Name: CheckCPU, OK: true, What: "the nodes respond in time",
		Saw: "overload: " + cause + ", so this node waits longer for responses and detects failures later",
		Fix: "if this lasts for minutes, give the sidecars more CPU time or bandwidth, or make fewer calls",
	}}
}

// cache returns a finding only if there is a cache file.
func (f Facts) cache() []Finding {
	if f.CacheFile == "" {
		return nil
	}
	c := Finding{
		Name: CheckCache, OK: f.CacheError == "", What: "discovery.cache_file can be written", Saw: f.CacheFile,
		Fix: "free space on this disk, or give the sidecar's user access to the directory; until then, a restarted node finds the others only through its discovery sources",
	}
	if !c.OK {
		c.Saw = f.CacheError
	}
	return []Finding{c}
}

const (
	// overdueMin is the number of requests without a reply in time at which the check fails.
	overdueMin = 3
	// overdueShare is their minimum share of all requests, as a divisor: 5 percent.
	overdueShare = 20
)

// applications returns a finding only if there is a problem. Otherwise `starling check` looks at the queues.
func (f Facts) applications() []Finding {
	if f.Overdue < overdueMin || f.Overdue*overdueShare < f.Served {
		return nil
	}
	return []Finding{{
		Name: CheckApps, What: "applications keep up with their requests",
		Saw: fmt.Sprintf("%d requests had no reply before their deadline in the last minute, the last one for %s", f.Overdue, f.LastOverdue),
		Fix: "the handlers are slower than the callers: raise the handler concurrency, send fewer calls, or call with a longer timeout",
	}}
}

// losses returns a finding only if there is a problem.
func (f Facts) losses() []Finding {
	l := f.Losses
	if l.Count == 0 || f.Now.Sub(l.At) > historyFor {
		return nil
	}
	return []Finding{{
		Name: CheckApps, What: "applications get all messages",
		Saw: fmt.Sprintf("in the last minute, the application %q lost messages to %s: %s; lost since the start: %d",
			l.Application, l.Address, l.Why, l.Count),
		Fix: "make the application faster, send less, or raise the limit; a recovery or on_gap makes up for lost messages",
	}}
}

// state returns a finding only if there is a problem.
func (f Facts) state() []Finding {
	if !f.StateFull {
		return nil
	}
	return []Finding{{
		Name: CheckState, What: "the sidecar has memory for all entries of the replicated state",
		Saw: "entries of other nodes are missing on this node, because their limit is reached",
		Fix: "delete entries, or raise the memory limit of this sidecar; `starling_state_bytes` shows their size",
	}}
}

// deleted returns a finding if the node remembers deleted or expired keys. It fails if they block a bucket.
func (f Facts) deleted() []Finding {
	var all, largest protocol.SharedDeleted
	var full []string
	for _, d := range f.Deleted {
		all.Keys, all.Bytes = all.Keys+d.Keys, all.Bytes+d.Bytes
		if d.Bytes > largest.Bytes {
			largest = d
		}
		if d.Full {
			full = append(full, d.Bucket)
		}
	}
	if all.Keys == 0 {
		return nil
	}
	c := Finding{
		Name: CheckState, OK: len(full) == 0, What: "deleted and expired keys leave room for new ones",
		Saw: fmt.Sprintf("keys: %d, with %d KiB, most of it in the bucket %s", all.Keys, (all.Bytes+1023)/1024, largest.Bucket),
	}
	if !c.OK {
		c.Saw += "; new keys are refused in " + list(full)
		c.Fix = "nodes remember such keys for three days: reuse keys, use the policy owned for short-lived keys, or raise the memory limit of the sidecars"
	}
	return []Finding{c}
}

// Group is a state group of the node.
type Group struct {
	Name   string
	Nodes  int      // living ones, including this one
	Silent []string // names of living nodes that do not respond to the messages of the group
}

// groups returns one finding for each state group.
func (f Facts) groups() (findings []Finding) {
	for _, g := range f.Groups {
		c := Finding{
			Name: CheckGroups, OK: len(g.Silent) == 0, What: fmt.Sprintf("the nodes of the state group %s exchange entries", g.Name),
			Saw: fmt.Sprintf("%d nodes", g.Nodes),
			Fix: "allow direct connections between all nodes of the group; until then, their entries can differ",
		}
		switch {
		case !c.OK:
			c.Saw = "alive, but without a response for 30s or more: " + list(g.Silent)
		case g.Nodes == 1:
			c.Saw = "no other running node has a copy"
		}
		findings = append(findings, c)
	}
	return findings
}
