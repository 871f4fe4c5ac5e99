package world

import (
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
)

// Options describe a world.
type Options struct {
	// Cluster gets its sources and its ConfigOf from the world.
	Cluster nodetest.Options
	// ConfigOf returns the top-level keys of a sidecar, except those for the source. It can be nil.
	ConfigOf func(*Machine) string
	// Observer can be nil.
	Observer Observer
	// IsLogged writes the facts of a machine to the log of the test whenever they are set.
	IsLogged bool
}

// An Observer follows the changes of a world.
type Observer interface {
	BeforeChange()
	Recorded(*Moment)
	AfterChange()
}

// A World is a set of machines with their history. Only the goroutine of the test changes it, and reads its fields.
type World struct {
	*nodetest.Cluster
	List

	Source   *Source
	Machines []*Machine // by ID
	Began    time.Time  // messages state the time since then

	t       *testing.T
	options Options
	numbers int
	cuts    map[[2]netip.Addr]bool

	mu      sync.Mutex // guards the rest
	history []*Moment
}

// New returns a world without machines. Call it inside synctest.Test.
func New(t *testing.T, source *Source, o Options) *World {
	w := &World{Source: source, Began: time.Now(), t: t, options: o, cuts: map[[2]netip.Addr]bool{}}
	o.Cluster.Sources = source.attach(t)
	o.Cluster.ConfigOf = w.configOf
	w.Cluster = nodetest.New(t, o.Cluster)
	return w
}

func (w *World) configOf(n *nodetest.Node) string {
	m := w.Machines[slices.IndexFunc(w.Machines, func(m *Machine) bool { return m.Node == n })]
	text := w.Source.config(m.Contacts) + "\n"
	if w.options.ConfigOf != nil {
		text += w.options.ConfigOf(m)
	}
	return text
}

// IP returns the usual address of the machine with an ID.
func IP(id int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 0, byte((id + 10) >> 8), byte(id + 10)})
}

// Add adds a machine that is off. It gets a new address unless one is given.
func (w *World) Add(name string, ip netip.Addr) *Machine {
	id := len(w.Machines)
	if !ip.IsValid() {
		ip = IP(id)
	}
	m := &Machine{ID: id, Name: name, IP: ip, Node: w.AddAt(name, ip), world: w, runs: map[string][]Run{}}
	w.Machines = append(w.Machines, m)
	return m
}

// NextNumber returns a number above all earlier ones, which include those of sidecars and sides.
func (w *World) NextNumber() int {
	w.numbers++
	return w.numbers
}

// Change edits facts or the list, records them, and applies them to the network and the source.
func (w *World) Change(edit func()) {
	if o := w.options.Observer; o != nil {
		o.BeforeChange()
		defer o.AfterChange()
	}
	edit()
	w.wire()
	w.Record()
	if err := w.Source.follow(); err != nil {
		w.t.Error(err)
	}
}

// Listed returns the addresses of the machines that their platform lists as ready or as not ready.
func (w *World) Listed() (ips []netip.Addr) {
	for _, m := range w.Machines {
		if m.Listing == Ready || m.Listing == Unready {
			ips = append(ips, m.IP)
		}
	}
	return ips
}

// Partition lets some machines reach only each other.
func (w *World) Partition(machines ...*Machine) { w.moveTo(w.NextNumber(), false, machines) }

// Isolate is a partition that also hides the name server and the API server from the machines.
func (w *World) Isolate(machines ...*Machine) { w.moveTo(w.NextNumber(), true, machines) }

// Rejoin ends the partitions of some machines.
func (w *World) Rejoin(machines ...*Machine) { w.moveTo(0, false, machines) }

// Heal ends all partitions.
func (w *World) Heal() { w.Rejoin(w.Machines...) }

func (w *World) moveTo(side int, isIsolated bool, machines []*Machine) {
	w.Change(func() {
		for _, m := range machines {
			if m.Side != side {
				m.edit(func(f *Facts) {
					f.Side = side
					f.IsIsolated = isIsolated
				})
			}
		}
	})
}

// wire cuts the routes between different sides, and those of machines that are off.
func (w *World) wire() {
	holders := map[netip.Addr]*Machine{}
	for _, m := range w.Machines {
		holders[m.IP] = m
	}
	last := w.Latest()
	for _, a := range w.Machines {
		isWired := last != nil && a.ID < len(last.Machines) && last.Of(a).IsOn == a.IsOn && last.Of(a).Side == a.Side
		if isWired || holders[a.IP] != a {
			continue
		}
		for _, b := range w.Machines {
			if b != a && holders[b.IP] == b {
				w.wirePair(a, b)
			}
		}
	}
}

func (w *World) wirePair(a, b *Machine) {
	isCut := !a.IsOn || !b.IsOn || a.Side != b.Side
	switch wasCut := w.cuts[[2]netip.Addr{a.IP, b.IP}]; {
	case isCut && !wasCut:
		w.Cut(a.Node, b.Node)
	case wasCut && !isCut:
		w.Mend(a.Node, b.Node)
	}
	w.cuts[[2]netip.Addr{a.IP, b.IP}] = isCut
	w.cuts[[2]netip.Addr{b.IP, a.IP}] = isCut
}
