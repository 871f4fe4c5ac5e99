package buckets

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// clocksDiffer is the difference between the clocks of two nodes at which `starling check` fails. A value belongs to a partition
	// if it was written up to this time before or after it.
	clocksDiffer = time.Minute
	// noticedWithin is the time after which members of the other side are down at the latest. A node without any connection needs more
	// than a minute for that.
	noticedWithin = 3 * time.Minute
	// absenceMin is the shortest absence of a member that counts as a partition. When a partition ends, a node learns that the other side
	// has declared the members of its own side down. These members return sooner.
	absenceMin = 2 * time.Second
	// peerNoticedWithin is the time that this node needs to notice the failure of a peer. If the last message of a member is older, this
	// node probably had no link to it, and the absence begins when the member went down.
	peerNoticedWithin = 15 * time.Second
	// partitionNodes is the maximum length of Partition.Nodes.
	partitionNodes = 100
)

// Partition is a time in which this node could not reach some members. They did not restart, so their applications could write.
type Partition struct {
	From  time.Time // when this node last received a message from one of them
	Until time.Time // when the last of them returned; zero: there was no partition
	Nodes []string  // the names of the first of them
}

// extend returns the partition with one more member, or a new one if the member went down later than a minute after p.
func (p Partition) extend(name string, from, until time.Time) Partition {
	if p.Until.IsZero() || from.Sub(p.Until) > clocksDiffer {
		p = Partition{From: from}
	}
	if from.Before(p.From) {
		p.From = from
	}
	if len(p.Nodes) < partitionNodes && !slices.Contains(p.Nodes, name) {
		p.Nodes = append(p.Nodes, name) // readers have a shorter slice of the same array
	}
	p.Until = until
	return p
}

// changed reports whether both sides of the partition have written an entry. The caller knows that the values of the entry were
// written at the same time.
func (p *Partition) changed(e *protocol.SharedEntry) bool {
	if p.Until.IsZero() {
		return false
	}
	var writer peer.ID
	for i := range e.Versions {
		v := &e.Versions[i]
		if at := v.Written(); at.Before(p.From.Add(-clocksDiffer)) || at.After(p.Until.Add(clocksDiffer)) {
			continue
		}
		if !writer.IsZero() && v.Writer != writer { // two applications on one node can write siblings too
			return true
		}
		writer = v.Writer
	}
	return false
}

// Conflict is a key with different values, because nodes have written it without having received the value of the other.
type Conflict struct {
	Bucket, Key string
	Policy      Policy
	Values      []protocol.SharedVersion // the newest first; with LWW, it has won
	BothSides   bool                     // of the last partition have written the key
}

func isConflict(e *protocol.SharedEntry) bool {
	return e != nil && slices.ContainsFunc(e.Versions, func(v protocol.SharedVersion) bool { return v.Value != e.Versions[0].Value })
}

// Conflicts returns all conflicts, sorted by bucket and key, and the last partition.
func (s *Store) Conflicts() ([]Conflict, Partition) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	list := make([]Conflict, 0, len(s.conflicts))
	for full := range s.conflicts { // any order: sorted below
		e := s.items[full].shared
		bucket, key, _ := strings.Cut(full, "/")
		list = append(list, Conflict{bucket, key, policyOf(e), e.Versions, s.partition.changed(e)})
	}
	slices.SortFunc(list, func(a, b Conflict) int { return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key)) })
	return list, s.partition
}

// BothSides returns the last partition, and the number of conflicts because of it.
func (s *Store) BothSides() (last Partition, keys int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for key := range s.conflicts {
		if s.partition.changed(s.items[key].shared) {
			keys++
		}
	}
	return s.partition, keys
}

// absence has the times at which a member went down, and at which this node last received a message from it.
type absence struct{ down, heard time.Time }

// isPartition reports whether this node could not reach a member that has returned at the given time.
func (a absence) isPartition(returned time.Time) bool {
	from := a.down
	if a.down.Before(returned) && a.down.Sub(a.heard) < peerNoticedWithin {
		from = a.heard
	}
	return returned.Sub(from) >= absenceMin
}

// MembersChanged finds partitions. A crashed node does not return, because a restarted one has another ID.
func (s *Store) MembersChanged(now time.Time, changes []protocol.MemberChange, roster *protocol.Roster) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range changes {
		id := c.Member.Entry.ID
		a, wasDown := s.down[id]
		switch {
		case c.Kind == protocol.ChangeDown:
			s.down[id] = absence{down: now, heard: c.Member.Heard}
			if c.Member.Heard.After(s.heard) {
				s.heard = c.Member.Heard
			}
		case c.Kind == protocol.ChangeUp && wasDown:
			if a.isPartition(now) {
				s.partition = s.partition.extend(c.Member.Entry.Name, s.lost(a.down), now)
			}
			delete(s.down, id)
		}
	}
	maps.DeleteFunc(s.down, func(id peer.ID, _ absence) bool { return roster.Get(id) == nil })
}

// lost returns when this node lost the connection to the other side of a partition, given the time at which a member of that side went
// down. Without a link to this member, the last message from it can be old. So the last one from any member that went down counts.
func (s *Store) lost(down time.Time) time.Time {
	if after := down.Sub(s.heard); after > 0 && after < noticedWithin {
		return s.heard
	}
	return down
}
