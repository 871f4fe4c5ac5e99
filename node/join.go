package node

import (
	"context"
	"errors"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/internal/base/chance"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A new node looks at discovery after searchFirst, and then less often, up to searchSlowest.
const (
	searchFirst   = time.Millisecond
	searchSlowest = time.Second
)

// followJoin passes the results of discovery to the life cycle and the overlay, until the node has joined and is not waiting for company.
func (n *Node) followJoin(ctx context.Context) error {
	began, logged := time.Now(), life.Starting
	former, saved := n.calls.Members.SavedAddrs()
	mayRecall := len(saved) > 0 && n.hasOnlySeeds()
	for {
		up := time.Since(began)
		found, open := n.search(n.searchedFor())
		if mayRecall && n.isOnlySeed(found, former) {
			mayRecall = false
			n.recall(ctx, saved)
			continue
		}
		verdict := n.life.Searched(found)
		s := n.life.State()
		if phase := s.Phase(); phase != logged {
			logged = phase
			n.logPhase(s)
		}
		searched := protocol.Searched{Done: verdict.Done, Open: open}
		isFileWaiting, hadPeers := n.saver.Waits()
		if isFileWaiting && verdict.Done && n.isOnlySeed(found, former) {
			// A seed that returns after a month names no other node either. If its cluster is running, that needs some
			// seconds to find it, and then knows that the file is stale.
			searched.NamesNobody = !hadPeers || up >= life.ResetAfter
			searched.Done = searched.NamesNobody
		}
		if !s.Has(life.Entries) || searched.NamesNobody {
			n.mesh.Submit(searched)
		} else if verdict.Absent == "" && !isFileWaiting {
			return nil
		}
		select {
		case <-time.After(min(searchFirst+up/8, searchSlowest)):
		case <-s.Changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// Each vacancyEvery, about vacancyProbers members probe up to vacanciesMax vacancies each. With fewer probes, a restarted node may not be
// found within life.ResetAfter.
const (
	vacancyEvery   = time.Second
	vacancyProbers = 8
	vacanciesMax   = 4
)

// probeVacancies looks for new processes at the addresses of members that have ended. A node without discovery sources, such as the first
// one of a cluster, cannot find the others after a restart.
func (n *Node) probeVacancies(ctx context.Context) error {
	random, began := chance.From(ctx).For("vacancies").Rand(), time.Now()
	for {
		select {
		case <-beat.Next(ctx, vacancyEvery):
		case <-ctx.Done():
			return nil
		}
		var open []protocol.Contact
		if time.Since(began) < restart.Arrival {
			open = absentContacts(n.calls.Instances())
		}
		for _, v := range n.finder.Vacancies() {
			if !errors.Is(v.DialErr, discovery.ErrLedBack) && !hasReplied(v.DialErr) {
				open = append(open, protocol.Contact{Addrs: v.Addrs})
			}
		}
		if len(open) == 0 || !n.life.State().Has(life.Entries) {
			continue
		}
		if random.IntN(max(1, n.calls.Members.List().Alive)) < vacancyProbers {
			n.finder.RefreshLostSeeds()
			random.Shuffle(len(open), func(i, j int) { open[i], open[j] = open[j], open[i] })
			n.mesh.Submit(protocol.Probe{Contacts: open[:min(len(open), vacanciesMax)]})
		}
	}
}

// hasReplied reports whether a connection failed because of what runs at the address.
func hasReplied(err error) bool {
	failed, ok := errors.AsType[*overlay.DialError](err)
	return ok && failed.Cause.Replied()
}

func (n *Node) logPhase(s *life.State) {
	switch s.Phase() {
	case life.Isolated:
		n.log.Warn("not joined; results are marked as incomplete", "why", s.Lacks(life.Entries))
	case life.Joined:
		n.log.Info("members and entries are complete")
	case life.Starting, life.Syncing, life.Leaving:
	}
}

// search sorts what discovery has found. open has the contacts for which a connection would bring news.
func (n *Node) search(up time.Duration) (s life.Search, open []protocol.Contact) {
	found := n.found()
	members := n.calls.Members.List()
	isMember := func(node string) bool {
		id, _ := peer.Parse(node) // it is empty if no node has responded
		m := members.Roster.Get(id)
		return m != nil && m.TakesPart()
	}
	s.Members = members.Alive
	for _, source := range found.Sources {
		switch {
		case source.State == discovery.StateStarting || s.Members <= 1 && up < n.listenFor[source.Source]:
			s.Pending = append(s.Pending, source.Source)
		case found.MayHideNodes(source):
			s.Failing = append(s.Failing, source.Source)
		}
	}
	for _, c := range found.Candidates {
		if c.Alive || isMember(c.Node) || !health.IsOtherNode(c) {
			continue
		}
		c.Tried, c.DialErr = n.finder.LastDial(c.Key) // the shared snapshot can lack the last failures
		list := listFor(&s, c)
		if !c.Tried || c.DialErr == nil {
			open = append(open, protocol.Contact{Addrs: c.Addrs})
		} else if !c.IsAwaited() {
			continue
		}
		*list = append(*list, c.Addrs[0])
	}
	return s, open
}

// listFor returns the list to which the result of the last connection to a contact belongs.
func listFor(s *life.Search, c discovery.Explained) *[]string {
	failed, ok := errors.AsType[*overlay.DialError](c.DialErr)
	switch {
	case errors.Is(c.DialErr, discovery.ErrLedBack):
		return &s.LedBack
	case !ok:
		return &s.Silent
	case failed.NoNode():
		return &s.Absent
	case failed.Cause.Replied() && failed.Cause != overlay.CauseService, failed.Cause == overlay.CauseDenied:
		return &s.Rejecting
	default:
		return &s.Silent
	}
}
