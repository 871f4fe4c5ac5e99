package gossip

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
)

// The tags of a member, which all members can read.
const (
	tagCluster = "starling" // identifies the cluster; members without this tag are not sidecars
	tagNode    = "node"     // ID of the node
	tagAddrs   = "addrs"    // addresses of the node, separated by commas
	tagZone    = "zone"
	// tagLeft is set before a node leaves. Serf alone is not reliable: if two members exchange their states while one of them
	// leaves, the other one ignores the message that follows and considers the node failed.
	tagLeft = "left"
)

// leftAsLoneSeed is the value of tagLeft with which a seed asks the members to look for it. They cannot recognize it
// themselves if their join has another of its addresses.
const leftAsLoneSeed = "s"

func hasLeft(m serf.Member) bool { return m.Status == serf.StatusLeft || m.Tags[tagLeft] != "" }

const (
	tagsMax    = 512 // bytes of all tags, encoded
	skippedMax = 64
)

// tracker finds out what has changed in the list of members. It is used for all sessions, because a new session does not know
// the members of the previous one at first. It is pure: the time is an argument.
type tracker struct {
	mark        string        // of the cluster
	forgetAfter time.Duration // for members of an earlier session that this one has not seen
	known       map[string]known
}

// known is a reported member.
type known struct {
	cand    discovery.Candidate
	seen    time.Time
	session int // the last one in which it was seen
}

// changes is the result of a comparison.
type changes struct {
	changed   []discovery.Candidate // new ones and those that are different
	all       []discovery.Candidate
	withdrawn []string // keys
	skipped   []discovery.Skipped
	alive     int // live members of the cluster, including this node
	members   int // live and failed members of the cluster
}

// compare compares the members with the last comparison. The key of a member is its first address, so that a process that
// restarts replaces the previous one.
func (t *tracker) compare(now time.Time, session int, members []serf.Member) changes {
	var c changes
	current := map[string]serf.Member{} // by key
	left := map[string]bool{}           // keys
	for _, m := range members {
		addrs, why := t.addrsOf(m)
		switch {
		case why != "":
			if len(c.skipped) < skippedMax && !hasLeft(m) {
				c.skipped = append(c.skipped, discovery.Skipped{What: m.Name, Why: why})
			}
		case hasLeft(m):
			left[addrs[0]] = true
		default:
			if other, ok := current[addrs[0]]; !ok || preferred(m, other) {
				current[addrs[0]] = m
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(current)) {
		m := current[key]
		c.members++
		if m.Status != serf.StatusFailed {
			c.alive++
		}
		addrs, _ := t.addrsOf(m)
		cand := candidate(m, addrs)
		c.all = append(c.all, cand)
		if k, ok := t.known[key]; !ok || !k.cand.Equal(cand) {
			c.changed = append(c.changed, cand)
		}
		t.known[key] = known{cand: cand, seen: now, session: session}
	}
	for _, key := range slices.Sorted(maps.Keys(t.known)) {
		k := t.known[key]
		if _, ok := current[key]; ok {
			continue
		}
		// A member that this session has seen before has left, or was removed. One that only an earlier session has seen can be on
		// the other side of a network partition.
		if left[key] || k.session == session || now.Sub(k.seen) >= t.forgetAfter {
			c.withdrawn = append(c.withdrawn, key)
			delete(t.known, key)
		}
	}
	return c
}

// preferred reports whether a is used instead of b, which has the same address: a live member is preferred to a failed one, and
// then the greater name, so that all nodes select the same one.
func preferred(a, b serf.Member) bool {
	if aFailed, bFailed := a.Status == serf.StatusFailed, b.Status == serf.StatusFailed; aFailed != bFailed {
		return bFailed
	}
	return a.Name > b.Name
}

// addrsOf returns the addresses of a member, or the reason why the member is not used.
func (t *tracker) addrsOf(m serf.Member) (addrs []string, why string) {
	switch mark := m.Tags[tagCluster]; {
	case mark == "":
		return nil, "not a Starling sidecar, but another user of Serf"
	case mark != t.mark:
		return nil, "belongs to another cluster"
	}
	for a := range strings.SplitSeq(m.Tags[tagAddrs], ",") {
		addr, err := discovery.ParseAddr(a)
		if err != nil {
			return nil, fmt.Sprintf("invalid tag %s: %v", tagAddrs, err)
		}
		addrs = append(addrs, addr)
	}
	return addrs, ""
}

func candidate(m serf.Member, addrs []string) discovery.Candidate {
	c := discovery.Candidate{Key: addrs[0], Addrs: addrs, Host: m.Name, Ready: discovery.Yes, Labels: map[string]string{}}
	if node := m.Tags[tagNode]; node != "" {
		c.Labels["node_id"] = node
	}
	if zone := m.Tags[tagZone]; zone != "" {
		c.Labels[discovery.LabelZone] = zone
	}
	switch m.Status {
	case serf.StatusFailed:
		c.Ready = discovery.No
	case serf.StatusLeaving:
		c.Terminating = discovery.Yes
	default:
	}
	return c
}

// newTags returns the tags of this node, with as many of its addresses as fit. A command that only queries the source has none.
func newTags(mark string, self discovery.Sidecar, addrs []string) (map[string]string, error) {
	if self.ID == "" {
		return nil, nil
	}
	tags := map[string]string{tagCluster: mark, tagNode: self.ID}
	if self.Zone != "" {
		tags[tagZone] = self.Zone
	}
	const overhead = 6 // bytes that the encoding adds to each tag
	size := 16 + len(tagLeft) + 1 + overhead
	for k, v := range tags {
		size += len(k) + len(v) + overhead
	}
	size += len(tagAddrs) + overhead
	var fitting []string
	for _, a := range addrs {
		if size += len(a) + 1; size > tagsMax {
			break
		}
		fitting = append(fitting, a)
	}
	if len(fitting) == 0 {
		return nil, fmt.Errorf("zone %q is too long: the tags of a member can have %d bytes, and must also contain an address", self.Zone, tagsMax)
	}
	tags[tagAddrs] = strings.Join(fitting, ",")
	return tags, nil
}

// gossipAddr returns the address that a member uses for gossip.
func gossipAddr(m serf.Member) (netip.AddrPort, bool) {
	ip, ok := netip.AddrFromSlice(m.Addr)
	return netip.AddrPortFrom(ip.Unmap(), m.Port), ok && m.Port != 0
}
