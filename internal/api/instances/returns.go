package instances

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// ReturnsGroup is published by a sidecar that is about to stop while its application goes on, as in an upgrade. Unlike
// a tag, applications cannot publish it.
const ReturnsGroup = "starling.forward::returns"

// Returning returns the sidecars that have announced their return, and whose successors do not serve a method yet. They
// are the members of the returned instances. The result is nil if there are none. If isForAll is set, the first
// application of a successor is not enough, so the others must have had the time to connect.
func (t *Table) Returning(
	now time.Time, stops *Stops, s *Selector, method string, isForAll bool,
) (byName map[string]*Instance) {
	for _, m := range t.Roster.Members {
		// A node cannot wait for its own successor.
		if !announcesReturn(m) || m.Entry.ID == t.Roster.Self || !slices.Contains(m.Entry.Handlers, method) {
			continue
		}
		if s.Processes[m.Entry.Name] != nil {
			continue
		}
		i := *t.byName[m.Entry.Name]
		isBack := i.Member != m && i.IsLiving(now) && slices.Contains(i.Member.Entry.Handlers, method)
		lacksApplications := isForAll && now.Sub(i.Member.Since) < restart.Reconnect
		if !isInTime(now, m) || (isBack && !lacksApplications) || i.isScaledIn(stops.announcedAt(now, m)) {
			continue
		}
		if byName == nil {
			byName = map[string]*Instance{}
		}
		i.Member = m
		byName[i.Name] = &i
	}
	return byName
}

// isInTime reports whether the successor of a sidecar can still be expected.
func isInTime(now time.Time, m *protocol.Member) bool {
	return m.TakesPart() || (m.Status == protocol.StatusLeft && now.Sub(m.Since) < restart.Return)
}

// isScaledIn reports whether the platform removes the instance. Its sidecar can stop before the application, and then
// announces a return that will not happen.
func (i *Instance) isScaledIn(announced time.Time) bool {
	r := i.Record
	if r == nil {
		return false
	}
	return r.State == Terminating || (r.Withdrawn && announced.Sub(r.WithdrawnAt) >= restart.DroppedBefore)
}
