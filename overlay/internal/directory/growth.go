package directory

import "time"

const (
	// joinFor is the time for which a node counts as joining after it was published.
	joinFor = 10 * time.Second
	// growthMin is the number of additional members from which a cluster is growing. They are counted again after
	// growthMax.
	growthMin = 4
	growthMax = time.Minute
	// crowdMin is the size above which joining nodes can overload a member without any earlier sign.
	crowdMin = 16
)

// growth is a series of new members.
type growth struct {
	from        int // living members before it
	first, last time.Time
	joined      time.Time // when this node was published
}

// noteNew is called before a living member is added.
func (d *Directory) noteNew(now time.Time) {
	g := &d.growth
	if d.unpublished {
		return // it is fetching the list
	}
	if now.Sub(g.last) >= joinFor || now.Sub(g.first) >= growthMax {
		g.from = d.living
		g.first = now
	}
	g.last = now
}

// isJoining reports whether this node or many others are joining. Their contacts are then the first nodes to be
// overloaded, before any node is strained. A rolling update does not count, because it adds no members in total.
func (d *Directory) isJoining() bool {
	g := &d.growth
	isNew := d.unpublished || d.last.Sub(g.joined) < joinFor
	grows := d.last.Sub(g.last) < joinFor && d.living-g.from >= max(growthMin, g.from/8)
	mayOverload := d.living > crowdMin || (d.living > growthMin && d.meter.HasSlowMember(d.last))
	return (isNew || grows) && mayOverload
}

// isUnsure reports whether this node needs more evidence than usual to declare a member down.
func (d *Directory) isUnsure(r *record) bool {
	return (d.Level().NeedsMoreEvidence() || d.isJoining()) && r.refusedIn != r.entry.Incarnation
}
