package sim

import (
	"math"
	"time"
)

// Growth is a way in which users start a cluster.
type Growth struct {
	Name string
	// Seeds is the number of first nodes that are the contacts of all others. With 0, contacts are random nodes.
	Seeds int
	// Gap is the time between two starts.
	Gap time.Duration
	// IsRolled means that a rolling deployment then replaces all nodes but the seeds.
	IsRolled bool
	// IsHealed means that a partition then separates the older half from the younger one for a minute.
	IsHealed bool
}

// inTurn is long enough for a node to join before the next one starts.
const inTurn = 300 * time.Millisecond

// Deepest is the start that leaves the most hops between nodes, so the published figures use it.
var Deepest = Growth{Name: "at once", Seeds: 3}

// Growths lists the usual ways to start a cluster.
var Growths = []Growth{
	{Name: "one seed", Seeds: 1, Gap: inTurn},
	{Name: "two seeds", Seeds: 2, Gap: inTurn},
	{Name: "three seeds", Seeds: 3, Gap: inTurn},
	{Name: "five seeds", Seeds: 5, Gap: inTurn},
	{Name: "slowly", Seeds: 3, Gap: 4 * inTurn},
	{Name: "random contacts", Gap: inTurn},
	Deepest,
	{Name: "rolled with seeds", Seeds: 3, Gap: inTurn, IsRolled: true},
	{Name: "rolled with random contacts", Gap: inTurn, IsRolled: true},
	{Name: "healed", Gap: inTurn, IsHealed: true},
}

// Grow starts a cluster of n nodes in an empty world, and lets its links settle. Meanwhile it checks each step,
// but omits the periodic checks of all nodes, which would take most of the time in a large cluster.
func (w *World) Grow(g Growth, n int) {
	views := w.cfg.Core.Views
	w.checkAt = math.MaxInt64
	w.OnContactsWanted(func(node *Node) { node.Contacts(w.contactsFor(g)...) })
	for range n {
		w.Start(w.contactsFor(g)...)
		w.Run(g.Gap)
	}
	w.Run(views.RefillSlowest)
	if g.IsRolled {
		for _, old := range w.Running()[g.Seeds:] {
			w.After(2*time.Second, func() { w.Leave(old) })
			w.Start(w.contactsFor(g)...)
			w.Run(g.Gap)
		}
	}
	if g.IsHealed {
		w.Partition(w.Nodes[:n/2])
		w.Run(time.Minute)
		w.Heal(w.Nodes[:n/2])
		w.Run(2 * views.BridgeFor) // bridges are additional links, and would flatter the shape
	}
	w.Run(views.RefillSlowest)
	w.checkAt = w.now
}

// SkipPeriodicChecks omits the checks of all nodes from now on, as Grow does. Each step is still checked.
func (w *World) SkipPeriodicChecks() { w.checkAt = math.MaxInt64 }

// contactsFor returns what discovery offers to a node: up to eight addresses in a random order.
func (w *World) contactsFor(g Growth) []string {
	from := w.Running()
	if g.Seeds > 0 {
		from = w.Nodes[:min(g.Seeds, len(w.Nodes))]
	}
	var addrs []string
	for _, i := range w.rng.Perm(len(from))[:min(8, len(from))] {
		addrs = append(addrs, from[i].Addr())
	}
	return addrs
}
