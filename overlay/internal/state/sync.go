package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// How a new node gets the entries of the others (R12).

const (
	// A new node repeats its pulls after syncFirst, and then less often, up to syncSlowest.
	syncFirst   = 50 * time.Millisecond
	syncSlowest = time.Second
	// slowMax is how often a new node doubles PullTimeout. Otherwise it would request a slow response again before it has arrived.
	slowMax = 4
)

// SyncAgain returns when a node that has been syncing since began looks at its peers again.
func SyncAgain(now, began time.Time) time.Time {
	return now.Add(min(syncFirst+now.Sub(began)/4, syncSlowest))
}

// progress is how far a new node is. The zero value is that of a node with complete entries.
type progress struct {
	syncing    bool // the entries are not complete
	copied     bool // a peer with complete entries has sent all of them
	slow       int  // number of pulls that have timed out
	unreported bool // StateSynced is due
}

// IsSyncing reports whether the node is new, and can lack entries that the others had before.
func (s *State) IsSyncing() bool { return s.progress.syncing }

// HasCopied reports whether a peer that is not syncing has sent all its entries.
func (s *State) HasCopied() bool { return s.progress.copied }

// needsCopy reports whether the node pulls from peers even if they have sent no digest. A node that has a copy can still lack the members.
// If it has lost its Source meanwhile, only the response to another pull shows it the next one.
func (s *State) needsCopy() bool {
	return s.progress.syncing && (!s.progress.copied || s.Source() == 0)
}

// Source returns the link to a peer that has responded and is not syncing, or 0.
func (s *State) Source() protocol.LinkID {
	if i := slices.IndexFunc(s.links, func(l link) bool { return l.complete }); i >= 0 {
		return s.links[i].id
	}
	return 0
}

// AllPeersAreNew reports whether each peer has sent all its entries, and was syncing itself.
func (s *State) AllPeersAreNew() bool {
	return !slices.ContainsFunc(s.links, func(l link) bool { return l.complete || !l.drained })
}

// memberEnded is called when a member is down or has left. It may have handed over entries to a new peer since the last pull from that one.
func (s *State) memberEnded() {
	for i := range s.links {
		s.links[i].drained = false
	}
}

// Complete ends the syncing. Call it after HasCopied, or if no node with complete entries exists.
func (s *State) Complete(out *protocol.Out) {
	s.progress.syncing, s.progress.unreported = false, true
	s.reportSynced(out)
}

// reportSynced reports StateSynced when the node shows its complete entries. Replicas can arrive before the records of their owners.
func (s *State) reportSynced(out *protocol.Out) {
	if !s.progress.unreported {
		return
	}
	for owner, r := range s.replicas.All() {
		if r == s.own {
			continue
		}
		if s.members.Member(owner) == nil {
			return
		}
		s.show(r)
	}
	s.report(out)
	s.progress.unreported = false
	out.Add(protocol.StateSynced{First: !s.progress.copied})
}

// PullFromAll pulls from one peer after the other while the node is syncing.
func (s *State) PullFromAll(now time.Time, out *protocol.Out) {
	if !s.needsCopy() {
		return
	}
	for i := range s.links {
		s.links[i].wanted = true
	}
	s.pullNext(now, out)
}

// pullTimeout returns the time for which the node waits for a response.
func (s *State) pullTimeout() time.Duration {
	if s.IsSyncing() {
		return s.cfg.PullTimeout << min(s.progress.slow, slowMax)
	}
	return s.cfg.PullTimeout
}

// noteResponse notes whether the sender of a response has complete entries.
func (s *State) noteResponse(now time.Time, id protocol.LinkID, syncing bool, out *protocol.Out) {
	l := s.link(id)
	if l == nil {
		return
	}
	l.complete, l.partial = !syncing, l.partial || syncing
	if l.complete && s.needsCopy() {
		out.Add(protocol.Joining{Full: now.Before(s.pull.notBefore)})
	}
}

// completePull ends a pull in which the peer has sent everything.
func (s *State) completePull(now time.Time, out *protocol.Out) {
	l := s.link(s.pull.link)
	if s.IsSyncing() && !l.partial {
		s.progress.copied = true
	}
	l.drained, l.partial = true, false
	s.endPull(now, out)
}

// othersIn returns the other living members of a state group, including unconfirmed ones. The empty name stands for all nodes.
func othersIn(roster *protocol.Roster, group string) (others []*protocol.Member) {
	tag := protocol.StateGroupTag(group).Key
	for _, m := range roster.Members {
		if _, in := m.Entry.Tag(tag); (in || group == "") && m.Entry.ID != roster.Self && isLiving(m) {
			others = append(others, m)
		}
	}
	return others
}

// IsFirst reports whether no node with complete entries exists among the members, as far as this node can know, and this node is the
// one that may conclude it: it has started before all others, and all its peers are new.
func (s *State) IsFirst(members GroupMembers) bool {
	if !s.AllPeersAreNew() {
		return false
	}
	self, others := members.Self(), othersIn(members.Roster(), s.cfg.Group)
	if len(s.links) == 0 {
		return len(others) == 0
	}
	return !slices.ContainsFunc(others, func(m *protocol.Member) bool {
		return cmp.Or(cmp.Compare(m.Entry.Started, self.Started), m.Entry.ID.Compare(self.ID)) < 0
	})
}
