package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// evidenceMax is the maximum number of members, and of candidates, in one response.
const evidenceMax = 64

// Evidence returns what this node knows about the discovery sources and about one member or address.
func (a *admin) Evidence(ctx context.Context, r *starlingv1.EvidenceRequest) (*starlingv1.EvidenceResponse, error) {
	snap, about, e := a.finder.Snapshot(), r.GetAbout(), &starlingv1.EvidenceResponse{}
	for _, s := range snap.Sources {
		e.Sources = append(e.Sources, sourceEvidence(s))
	}
	if about == "" {
		return e, nil
	}
	var err error
	if e.Members, err = a.members(ctx, evidenceMax, func(m *protocol.Member) bool { return matches(m, about) }); err != nil {
		return nil, err
	}
	for _, c := range snap.Candidates {
		if len(e.GetCandidates()) < evidenceMax && (leadsTo(c, e.GetMembers()) || len(e.GetMembers()) == 0 && mentions(c, about)) {
			e.Candidates = append(e.Candidates, candidate(c))
		}
	}
	if len(e.GetMembers())+len(e.GetCandidates()) == 0 {
		return nil, api.Errorf(api.NodeUnknown, "no member has the name, ID or address %q, and no discovery source lists a similar address", about)
	}
	return e, nil
}

// members returns what this node knows about at most limit members, sorted by name. Of several processes with a name, the newest is first.
func (n *Node) members(ctx context.Context, limit int, selected func(*protocol.Member) bool) ([]*starlingv1.MemberEvidence, error) {
	roster, byID := n.mesh.Roster(), map[string]*protocol.Member{}
	for _, m := range roster.Members {
		if selected(m) {
			byID[m.Entry.ID.String()] = m
		}
	}
	list, err := n.calls.ListMembers(ctx, &starlingv1.ListMembersRequest{IncludeGone: true})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list.GetMembers(), func(a, b *starlingv1.Member) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(b.GetIncarnation(), a.GetIncarnation()))
	})
	var evidence []*starlingv1.MemberEvidence
	for _, described := range list.GetMembers() {
		if m := byID[described.GetNodeId()]; m != nil && len(evidence) < limit {
			evidence = append(evidence, memberEvidence(m, described, roster))
		}
	}
	return evidence, nil
}

// matches reports whether text is the name of a member, one of its addresses, or the beginning of its ID.
func matches(m *protocol.Member, text string) bool {
	const short = 6 // minimum number of digits of an ID
	return m.Entry.Name == text || len(text) >= short && strings.HasPrefix(m.Entry.ID.String(), text) || slices.Contains(m.Entry.Addrs, text)
}

// timestamp returns nil for the zero time.
func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func sourceEvidence(s discovery.Health) *starlingv1.SourceEvidence {
	e := &starlingv1.SourceEvidence{
		Source: s.Source, State: string(s.State), LastSuccess: timestamp(s.LastSuccess), FailingSince: timestamp(s.FailingSince),
		LastError: s.LastError, Listed: uint32(s.Listed), Held: uint32(s.Held), HeldReason: s.HeldWhy,
		SelfMissing: s.SelfMissing, Permissions: s.Rights,
	}
	if s.LastError != "" {
		e.LastClass = s.LastClass.String()
	}
	return e
}

func memberEvidence(m *protocol.Member, described *starlingv1.Member, roster *protocol.Roster) *starlingv1.MemberEvidence {
	e := &starlingv1.MemberEvidence{
		Member: described, Version: uint32(m.Entry.Version), Since: timestamp(m.Since), Reason: m.Why, Heard: timestamp(m.Heard),
	}
	for _, u := range roster.Unreached {
		if u.ID == m.Entry.ID && len(u.By) > 0 {
			e.Reason = fmt.Sprintf("%s cannot connect to its address; %s has opened the present connection itself",
				roster.NameOf(u.By[0]), m.Entry.Name)
		}
	}
	for _, o := range m.Accused {
		name := roster.NameOf(o.Author)
		if o.Accuse {
			e.ReportedDownBy = append(e.ReportedDownBy, name)
		} else {
			e.ReportedAliveBy = append(e.ReportedAliveBy, name)
		}
	}
	return e
}

func candidate(c discovery.Explained) *starlingv1.Candidate {
	out := &starlingv1.Candidate{Host: c.Host, Addresses: c.Addrs, Use: string(c.Use), Reason: c.Why}
	for _, l := range c.Evidence {
		out.Listings = append(out.Listings, &starlingv1.Listing{
			Source: l.Source, Addresses: l.Addrs, Since: timestamp(l.Since), Last: timestamp(l.Last), Withdrawn: timestamp(l.Withdrawn),
		})
	}
	return out
}

// leadsTo reports whether a candidate is one of the members.
func leadsTo(c discovery.Explained, members []*starlingv1.MemberEvidence) bool {
	return slices.ContainsFunc(members, func(m *starlingv1.MemberEvidence) bool {
		return c.Node == m.GetMember().GetNodeId() || slices.ContainsFunc(m.GetMember().GetAddresses(), func(a string) bool { return slices.Contains(c.Addrs, a) })
	})
}

func mentions(c discovery.Explained, text string) bool {
	return strings.Contains(c.Key, text) || strings.Contains(c.Host, text) ||
		slices.ContainsFunc(c.Addrs, func(a string) bool { return strings.Contains(a, text) })
}
