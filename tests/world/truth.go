package world

import (
	"net/netip"
	"slices"
	"sort"
	"time"
)

// A Listing is what a platform reports about a machine.
type Listing string

// The listings. Only Kubernetes shows more than whether a machine is listed.
const (
	Unlisted    Listing = ""
	Unready     Listing = "not ready"
	Ready       Listing = "ready"
	Terminating Listing = "terminating"
)

// Facts are what is true about a machine at one moment.
type Facts struct {
	ID        int // its index among all machines that have existed
	Name      string
	IP        netip.Addr
	ChangedAt time.Time // by Machine.Set

	IsOn        bool
	Side        int  // machines reach each other if they have the same
	IsIsolated  bool // it reaches neither the name server nor the API server
	Listing     Listing
	Contacts    []netip.Addr // what its discovery source lists
	ForgottenAt time.Time    // by an operator

	Sidecar        int       // the number of the running process; 0: none
	StartedAt      time.Time // of its last sidecar
	RunsSince      time.Time // the same, or the end of its last stall
	IsStopping     bool
	IsStalled      bool
	IsDrained      bool
	HasLeft        bool // its last sidecar has stopped in an orderly way
	SaysEnd        bool // its last sidecar was asked to stop while no process served
	HasBrokenRoute bool

	Serving     []*Process // those that take requests; the slice is never changed
	Listens     bool       // at UserPort
	HasUsers    bool       // a load balancer sends them there
	HasHadUsers bool
	HasCrashed  bool // `starling run` stops or has stopped, because its application has crashed
}

// Runs reports whether the machine has a sidecar that gets CPU time.
func (f *Facts) Runs() bool { return f.Sidecar != 0 && !f.IsStalled }

// Reaches reports whether the sidecars of two machines can exchange messages.
func (f *Facts) Reaches(other *Facts) bool { return f.Runs() && other.Runs() && f.Side == other.Side }

// Serves reports whether a process of the application takes requests.
func (f *Facts) Serves() bool { return len(f.Serving) > 0 }

// HasHadSidecar reports whether a sidecar runs, or has run.
func (f *Facts) HasHadSidecar() bool { return !f.StartedAt.IsZero() }

// IsKilled reports whether the last sidecar has ended without a warning.
func (f *Facts) IsKilled() bool { return f.HasHadSidecar() && f.Sidecar == 0 && !f.HasLeft }

// Address returns the address of the sidecar.
func (f *Facts) Address() string { return address(f.IP) }

func address(ip netip.Addr) string { return netip.AddrPortFrom(ip, 7827).String() }

// A List is the state of the discovery source.
type List struct {
	Records []netip.Addr
	Shown   []netip.Addr // the records that a sidecar gets; a sample has only some
	IsAway  bool         // the name server, the file or the API server fails
}

// A Moment has the facts of all machines. It is never changed.
type Moment struct {
	List

	At       time.Time
	Machines []Facts // by ID
}

// Of returns the facts of a machine. They are empty before its creation.
func (at *Moment) Of(m *Machine) *Facts {
	if m.ID >= len(at.Machines) {
		return &Facts{}
	}
	return &at.Machines[m.ID]
}

// lacksSource reports whether the source fails for the machine with an ID.
func (at *Moment) lacksSource(id int) bool { return at.IsAway || at.Machines[id].IsIsolated }

// Record adds the present to the history.
func (w *World) Record() *Moment {
	now := &Moment{List: w.List, At: time.Now(), Machines: make([]Facts, len(w.Machines))}
	for id, m := range w.Machines {
		now.Machines[id] = m.Facts
	}
	w.mu.Lock()
	w.history = append(w.history, now)
	w.mu.Unlock()
	w.Source.latest.Store(now)
	if w.options.Observer != nil {
		w.options.Observer.Recorded(now)
	}
	return now
}

// Latest returns the last moment, or nil before the first one. Any goroutine can call it, and the methods below.
func (w *World) Latest() *Moment { return w.Source.latest.Load() }

// During returns the moments of a period, with the one that holds at its start.
func (w *World) During(from, to time.Time) []*Moment {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := sort.Search(len(w.history), func(i int) bool { return !w.history[i].At.Before(from) })
	end := sort.Search(len(w.history), func(i int) bool { return w.history[i].At.After(to) })
	return w.history[max(first-1, 0):max(end, first)]
}

// Sometime reports whether something is true at any moment of a period.
func (w *World) Sometime(from, to time.Time, is func(*Moment) bool) bool {
	return slices.ContainsFunc(w.During(from, to), is)
}

// Always reports whether something is true throughout a period.
func (w *World) Always(from, to time.Time, is func(*Moment) bool) bool {
	return !w.Sometime(from, to, func(at *Moment) bool { return !is(at) })
}

// At returns the facts of the machine after all changes up to some time.
func (m *Machine) At(at time.Time) *Facts {
	moments := m.world.During(at, at)
	if len(moments) == 0 {
		return &Facts{}
	}
	return moments[len(moments)-1].Of(m)
}

// Sometime reports whether something is true of the machine at any moment of a period.
func (m *Machine) Sometime(from, to time.Time, is func(*Facts) bool) bool {
	return m.world.Sometime(from, to, func(at *Moment) bool { return is(at.Of(m)) })
}

// Always reports whether something is true of the machine throughout a period.
func (m *Machine) Always(from, to time.Time, is func(*Facts) bool) bool {
	return !m.Sometime(from, to, func(f *Facts) bool { return !is(f) })
}

// IsUnchanged reports whether nothing has happened to the machine in a period.
func (m *Machine) IsUnchanged(from, to time.Time) bool { return m.At(to).ChangedAt.Before(from) }
