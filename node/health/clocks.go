package health

import (
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A node reads another's clock in a handshake, which can be hours ago. Since then a machine may have slept, or its
// clock may have been corrected. So only a fresh reading blames a clock, and a new handshake keeps such a one fresh.
const (
	clockFreshFor   = clocksDiffer // a sleep that could fail the check makes a reading older than this
	clockRenewAfter = clockFreshFor / 4
)

// sortClocks returns the readings of living members that the check can use, and the members to read again.
func sortClocks(readings []overlay.Clock, roster *protocol.Roster) (usable []Clock, renew []protocol.Contact) {
	for _, c := range readings {
		m := roster.Get(c.ID)
		if m == nil || !m.TakesPart() {
			continue
		}
		differs := c.Ahead.Abs() >= clocksDiffer
		if !differs || c.Age < clockFreshFor {
			usable = append(usable, Clock{Name: c.Name, Ahead: c.Ahead})
		}
		if differs && c.Age >= clockRenewAfter && len(m.Entry.Addrs) > 0 {
			renew = append(renew, protocol.Contact{Addrs: m.Entry.Addrs})
		}
	}
	return usable, renew
}

// renewClocks probes the members whose clocks seem wrong. The overlay limits the probes that run at a time.
func (d *Doctor) renewClocks() {
	if _, renew := sortClocks(d.Mesh.Clocks(), d.Mesh.Roster()); len(renew) > 0 && d.Life.State().Has(life.Entries) {
		d.Mesh.Submit(protocol.Probe{Contacts: renew})
	}
}
