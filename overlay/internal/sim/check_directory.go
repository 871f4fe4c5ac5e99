package sim

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// directoryChecks checks the invariants of the directory: D1, D2, D4, D6 and M11.
type directoryChecks struct {
	world *World
	of    []*knowledge        // by Node.Index
	truth [][]*protocol.Entry // by Node.Index: the entries that each node has written about itself

	// The records about the node itself in the current input:
	isAccused bool            // other nodes accuse its current entry
	accused   *protocol.Entry // its entry before the step
	down      uint64          // the highest incarnation that is confirmed as down
}

// knowledge is what one node knows about all nodes, and has reported about them.
type knowledge struct {
	roster *protocol.Roster // at the last check
	about  []observation    // by Node.Index
}

type observation struct {
	entry       *protocol.Entry // at the last check
	version     int             // the index of entry in truth; -1: unknown
	isUp        bool            // for the applications
	hasLeft     bool
	incarnation uint64 // the last incarnation that was up
}

// of returns the observations about a node.
func (k *knowledge) of(n *Node) *observation {
	for n.Index >= len(k.about) {
		k.about = append(k.about, observation{version: -1})
	}
	return &k.about[n.Index]
}

func (d *directoryChecks) started(n *Node) {
	d.of = append(d.of, &knowledge{})
	d.truth = append(d.truth, nil)
	if n.core != nil {
		d.truth[n.Index] = []*protocol.Entry{copyEntry(n.core.Self())}
	}
}

// copyEntry returns a copy that shares no memory with the node.
func copyEntry(e *protocol.Entry) *protocol.Entry {
	c := *e
	c.Addrs, c.Tags, c.Handlers, c.Groups = slices.Clone(e.Addrs), slices.Clone(e.Tags), slices.Clone(e.Handlers), slices.Clone(e.Groups)
	return &c
}

// before finds the records about the node itself in an input.
func (d *directoryChecks) before(n *Node, in protocol.Input) {
	d.isAccused, d.accused, d.down = false, n.core.Self(), 0
	r, ok := in.(protocol.Received)
	if !ok {
		return
	}
	for _, record := range protocol.RecordsOf(r.Msg) {
		if record.Entry == nil || record.Entry.ID != n.ID {
			continue
		}
		// Only a liar reports an incarnation above that of the entry, and the node must not follow that.
		if record.Down <= record.Entry.Incarnation {
			d.down = max(d.down, record.Down)
		}
		d.isAccused = d.isAccused || slices.ContainsFunc(record.Opinions, func(o protocol.Opinion) bool {
			return o.Accuse && o.Incarnation == d.accused.Incarnation && o.Version == d.accused.Version
		})
	}
}

// after checks D1: the entry of a node about itself gets newer with each change. It also checks D4: the node contradicts
// accusations.
func (d *directoryChecks) after(n *Node, in protocol.Input, out []protocol.Output) {
	w, self := d.world, n.core.Self()
	last := d.truth[n.Index][len(d.truth[n.Index])-1]
	if !self.Equal(last) {
		if !self.Newer(last) || self.ID != n.ID || self.Name != n.Name {
			w.Fail("D1: %v changed its own entry from version %d.%d to %d.%d", n, last.Incarnation, last.Version, self.Incarnation, self.Version)
		}
		d.truth[n.Index] = append(d.truth[n.Index], copyEntry(self))
		if self.Incarnation > last.Incarnation && last.Started == self.Started {
			w.Report.Faults["returned after it was confirmed as down"]++
			w.Log("%s returns with incarnation +%d", n, self.Incarnation-self.Started)
		}
	}
	wasIgnored := func(o protocol.Output) bool {
		switch o.(type) {
		case protocol.Ignored, protocol.Fatal:
			return true
		default:
			return false
		}
	}
	if n.leaving || self.Left || slices.ContainsFunc(out, wasIgnored) {
		return
	}
	if d.down > 0 && d.down >= self.Incarnation {
		w.Fail("D4: %v receives that its incarnation %d is down, and keeps incarnation %d: %T", n, d.down, self.Incarnation, in)
	}
	if d.isAccused && !self.Newer(d.accused) {
		w.Fail("D4: %v is accused at version %d.%d and does not contradict", n, self.Incarnation, self.Version)
	}
}

// state checks the directory of a node: all entries were written by their owners (D2), and no entry is replaced by an older
// one (D1). A node is alive in its own directory (D6).
func (d *directoryChecks) state(n *Node) {
	k, roster := d.of[n.Index], n.core.Roster()
	if roster == k.roster {
		return
	}
	k.roster = roster
	known := make([]bool, len(d.world.Nodes))
	for _, m := range roster.Members {
		owner := d.world.checks.byID[m.Entry.ID]
		if owner == nil && d.world.lied {
			continue
		}
		if owner == nil {
			d.world.Fail("D2: %v knows %s (%s), which never existed", n, m.Entry.ID.Short(), m.Entry.Name)
			return
		}
		known[owner.Index] = true
		d.entry(n, owner, m.Entry)
	}
	for i := range k.about {
		if !known[i] {
			k.about[i].entry, k.about[i].version = nil, -1
		}
	}
	self := n.core.Member(n.ID)
	if self == nil || self.Status != protocol.StatusAlive && (self.Status != protocol.StatusLeft || !n.leaving) {
		d.world.Fail("D6: %v is not alive in its own directory: %+v", n, self)
	}
}

// entry checks an entry that a node has about its owner.
func (d *directoryChecks) entry(n, owner *Node, e *protocol.Entry) {
	o, truth := d.of[n.Index].of(owner), d.truth[owner.Index]
	if o.entry == e || owner.lie != nil {
		return
	}
	version := len(truth) - 1
	for version >= 0 && !truth[version].Equal(e) {
		version--
	}
	if version < 0 {
		d.world.Fail("D2: %v has an entry of %v that %v never wrote: %+v", n, owner, owner, e)
		return
	}
	if version < o.version {
		last := truth[o.version]
		d.world.Fail("D1: %v replaced version %d.%d of %v by %d.%d", n, last.Incarnation, last.Version, owner, e.Incarnation, e.Version)
	}
	o.entry, o.version = e, version
}

// changed checks M11: applications see a member go up and down in turn, and up only in a new incarnation.
func (d *directoryChecks) changed(n *Node, o protocol.MembersChanged) {
	w := d.world
	for _, change := range o.Changes {
		w.Report.Changes++
		e := change.Member.Entry
		about := w.checks.byID[e.ID]
		if about == nil && w.lied {
			continue
		}
		if about == nil {
			w.Fail("D2: %v reports a change of %s, which never existed", n, e.ID.Short())
			return
		}
		if n != about {
			w.Log("  %s: %s is %s %s", n, about, change.Kind, change.Member.Why)
		}
		seen := d.of[n.Index].of(about)
		isValid := seen.isUp && e.Incarnation >= seen.incarnation
		if change.Kind == protocol.ChangeUp {
			isValid = !seen.isUp && !seen.hasLeft && e.Incarnation > seen.incarnation
		}
		if !isValid {
			w.Fail("M11: %v reports the change %v of incarnation %d of %v after %+v", n, change.Kind, e.Incarnation, about, *seen)
		}
		seen.incarnation = e.Incarnation
		seen.isUp = change.Kind != protocol.ChangeDown && change.Kind != protocol.ChangeLeft
		seen.hasLeft = change.Kind == protocol.ChangeLeft
	}
}
