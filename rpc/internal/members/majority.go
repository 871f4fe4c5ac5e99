package members

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// census is the number of members by status. A node that was restarted counts once.
type census struct {
	Alive, Suspect, Down, Left int
	// Unsettled is the number of living members that a member that is down may not count: they are provisional, or were forgotten and have returned.
	Unsettled int
	// Waiting is the number of living members that have restarted and are not established, while members are down.
	// They may know that those have gone on without this node, so they count as missing too.
	Waiting int
}

// ReconnectFor is the time within which a node that has lost all its links usually has a new one.
const ReconnectFor = 2 * time.Second

// settleFor is the time after the return of a forgotten member at which all members that are not down know about it.
// It grows with the detection factor.
const settleFor = time.Minute

const tooFewMembers = "this node does not reach more than half of the known members; " +
	"failed members still count, so if their machines are gone for good, run `starling forget --force` with their names"

// IsMajority reports whether the local node reaches more than half of the members, or of the expected number if that is higher. Members
// that left did so in an orderly way, so they do not count. alone is when the last link of the node ended, or zero. Without links it reaches
// no other member, but it can need more than a minute to declare them down.
func (c census) IsMajority(now time.Time, expected int, alone time.Time) bool {
	if !alone.IsZero() && now.Sub(alone) >= ReconnectFor {
		return c.isMajorityOf(1, expected)
	}
	return c.isMajorityOf(c.Alive+c.Suspect-c.Waiting, expected)
}

// isMajorityOf reports whether a number of the living members is a majority. It must also be one without the unsettled members,
// because the other side of a partition may count without them.
func (c census) isMajorityOf(reached, expected int) bool {
	all := c.Alive + c.Suspect + c.Down
	return 2*reached > max(all, expected) && 2*(reached-c.Unsettled) > all-c.Unsettled
}

// expectedVoters returns the number of nodes that discovery lists, plus the living members that it has withdrawn. It is 0 if no source lists all nodes.
// Withdrawn members do not stand in for listed ones, which may be their replacements on the other side of a partition.
func (s *Service) expectedVoters() int {
	if s.cfg.Expected != nil {
		if n, known := s.cfg.Expected(); known && n > 0 {
			return n + s.countUnlisted()
		}
	}
	return 0
}

// countUnlisted leaves out the members that have ended since the last look at discovery. They would count twice.
func (s *Service) countUnlisted() (n int) {
	ids, roster := s.unlisted.Load(), s.mesh.Roster()
	if ids == nil {
		return 0
	}
	for _, id := range (*ids)() {
		if m := roster.Get(id); m != nil && isAlive(m) {
			n++
		}
	}
	return n
}

// takeCensus counts the living members of a roster, and those of Roster.Ended.
// missing has the members that Down counts, in the order of their IDs.
func takeCensus(roster *protocol.Roster) (c census, missing []*protocol.Member) {
	for _, m := range roster.Members {
		switch {
		case isAlive(m) && m.Status == protocol.StatusAlive:
			c.Alive++
		case isAlive(m):
			c.Suspect++
		}
	}
	for _, m := range roster.Ended() {
		if m.Status == protocol.StatusDown {
			c.Down++
			missing = append(missing, m)
		} else {
			c.Left++
		}
	}
	if len(missing) == 0 {
		return c, nil
	}
	for _, m := range roster.Members {
		switch {
		case !isAlive(m):
		case isUnsettled(roster, m, missing):
			c.Unsettled++
		case m.Entry.Recalls > noVoters:
			c.Waiting++
		}
	}
	return c, missing
}

// isUnsettled reports whether one of the missing members may not count a living one.
func isUnsettled(roster *protocol.Roster, m *protocol.Member, missing []*protocol.Member) bool {
	unaware := func(down *protocol.Member) bool { return down.Since.Sub(m.Readmitted) < roster.Slowed(settleFor) }
	return m.Entry.Provisional && len(missing) > 0 || !m.Readmitted.IsZero() && slices.ContainsFunc(missing, unaware)
}
