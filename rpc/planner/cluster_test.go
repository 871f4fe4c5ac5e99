package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
	"github.com/starlingmesh/starling/rpc/roll"
)

const method, group = "m", "g"

var labels = map[string]string{"tier": "cache"}

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// cluster is what the calling node knows: the members, of which it is the first, and the list of discovery.
type cluster struct {
	now       time.Time
	processes []*process
	list      instances.List
	stops     instances.Stops
	table     *instances.Table // nil after a change
	lagging   *instances.Table // the caller still has this one, although the overlay knows more
	noted     []roll.Line
}

// process is a sidecar with its application.
type process struct {
	instances.Local

	member     *protocol.Member
	zone       string
	groups     []string
	work       time.Duration // of its handler; zero: driver.roundTime
	hasWorkers bool          // it has two applications
	serves     bool
	fails      bool // its handler
	portClosed bool // of its route
	isUnseen   bool // only the overlay knows it so far
}

// process returns the last process with a name, or nil.
func (w *cluster) process(name string) *process {
	for _, p := range slices.Backward(w.processes) {
		if p.member.Entry.Name == name {
			return p
		}
	}
	return nil
}

func (w *cluster) byID(id peer.ID) *process { return w.processes[id[0]-1] }

// addressOf gives b, b2 and b22 the same address.
func addressOf(name string) string { return strings.TrimRight(name, "2") + ":1" }

// join adds a process that has started some time ago.
func (w *cluster) join(name string, age time.Duration, serves bool) {
	p := &process{}
	if before := w.process(name); before != nil {
		p.IsAwaited = before.serves && !before.Condition().HasEnded()
		before.isUnseen = false
		w.change(before, func(m *protocol.Member) {
			m.Superseded = true
			m.Unique = false
			if m.TakesPart() {
				m.Status = protocol.StatusDown
			}
		})
	}
	p.member = &protocol.Member{
		Status: protocol.StatusAlive, Since: w.now.Add(-age), Unique: w.process(name) == nil,
		Entry: &protocol.Entry{
			ID: peer.ID{byte(len(w.processes) + 1)}, Name: name, Addrs: []string{addressOf(name)},
			Started: uint64(w.now.Add(-age).UnixMilli()),
		},
	}
	w.processes = append(w.processes, p)
	if serves {
		p.serve()
	}
	w.publish(p)
}

func (p *process) serve() {
	p.serves = true
	p.Serve()
}

// publish lets the caller see the present entry of a process.
func (w *cluster) publish(p *process) {
	w.change(p, func(m *protocol.Member) {
		e := *m.Entry
		e.Zone = p.zone
		e.Draining = p.LooksDrained()
		e.Groups = p.groups
		p.Observe(p.serves, false)
		e.Condition = p.Condition()
		e.Handlers = nil
		if p.serves {
			e.Handlers = []string{method}
		}
		m.Entry = &e
	})
}

func (w *cluster) setStatus(p *process, status protocol.Status) {
	w.change(p, func(m *protocol.Member) {
		m.Status = status
		m.Entry = new(*m.Entry)
		m.Entry.Left = status == protocol.StatusLeft
		m.Since = w.now
	})
}

func (w *cluster) change(p *process, edit func(*protocol.Member)) {
	p.member = new(*p.member)
	edit(p.member)
	w.table = nil
	changes := []protocol.MemberChange{{Kind: protocol.ChangeUpdated, Member: p.member}}
	w.stops.Note(w.now, w.roster(), changes)
}

func (w *cluster) roster() *protocol.Roster {
	r := &protocol.Roster{Self: w.processes[0].member.Entry.ID}
	for _, p := range w.processes {
		r.Members = append(r.Members, p.member)
	}
	return r
}

// record changes the record of an instance in the list, or adds it.
func (w *cluster) record(name string, edit func(*instances.Record)) {
	w.list.Records = slices.Clone(w.list.Records)
	n := slices.IndexFunc(w.list.Records, func(r instances.Record) bool { return r.Key == name })
	if n < 0 {
		n = len(w.list.Records)
		r := instances.Record{Key: name, Addrs: []string{addressOf(name)}, Listed: true, Since: w.now}
		w.list.Records = append(w.list.Records, r)
	}
	edit(&w.list.Records[n])
	w.list.At = w.now
	w.table = nil
}

func (w *cluster) instances() *instances.Table {
	if w.table == nil {
		seen := w.roster()
		seen.Members = slices.DeleteFunc(seen.Members, func(m *protocol.Member) bool { return w.byID(m.Entry.ID).isUnseen })
		w.table = instances.Compare(w.now, seen, new(w.list), roll.New(w.now, w.noted).Roll())
	}
	return cmp.Or(w.lagging, w.table)
}

// respond returns the result of a process that a request is sent to.
func (p *process) respond(isOwnCall bool) Result {
	r, look := protocol.Result{Outcome: protocol.Rejected}, instances.NoLook
	r.Reason, r.Code = p.Refusal(false, isOwnCall)
	switch {
	case p.member.Status == protocol.StatusLeft:
		r = protocol.Result{Outcome: protocol.Left}
	case !p.member.TakesPart():
		r = protocol.Result{Outcome: protocol.Down}
	case r.Reason != "":
	case !p.serves:
		r.Outcome = protocol.NoHandler
		r.Reason, r.Code = p.NoHandler(method, p.HasServed(), nil)
		if p.Condition().PortClosed {
			look = instances.SawClosed
		}
	case p.portClosed:
		r = protocol.Result{Outcome: protocol.NoHandler, Code: protocol.CodePortClosed}
	case p.fails:
		r.Outcome = protocol.AppError
	default:
		r.Outcome = protocol.Replied
	}
	p.Explain(&r, look)
	return Result{
		Node: p.member.Entry.ID, Name: p.member.Entry.Name, Verdict: r.Outcome.String(), Code: r.Code,
		Condition: *r.Condition, HasSucceeded: r.Outcome == protocol.Replied,
	}
}

// happen changes one instance. TestScripts describes the events.
func (w *cluster) happen(event, name string) {
	states := map[string]instances.State{
		"ready": instances.Serving, "unready": instances.Starting, "deleted": instances.Terminating,
	}
	switch event {
	case "members":
		w.join(name, time.Hour, true)
	case "join", "return":
		w.join(name, 0, event == "return")
	case "appear": // its sidecar has run for a second before the caller learns of it
		w.join(name, time.Second, true)
		w.change(w.process(name), func(m *protocol.Member) { m.Since = w.now })
	case "take-over":
		w.join(name+"2", 0, false)
	case "move":
		name, other, _ := strings.Cut(name, "@")
		w.join(name, 0, false)
		w.change(w.process(name), func(m *protocol.Member) { m.Entry.Addrs = []string{addressOf(other)} })
	case "unseen":
		w.join(name, 0, false)
		w.process(name).isUnseen = true
	case "ahead":
		w.join(name, -time.Minute, true)
		w.change(w.process(name), func(m *protocol.Member) { m.Since = w.now })
	case "noted":
		l := roll.Line{ID: peer.ID{0, byte(len(w.noted) + 1)}, Name: name, Methods: []string{method}, Since: w.now}
		l.WasListed = true
		if p := w.process(name); p != nil {
			l.ID = p.member.Entry.ID
		}
		w.noted = append(w.noted, l)
		w.table = nil
	case "vanish":
		for _, p := range w.processes {
			p.isUnseen = p.isUnseen || p.member.Entry.Name == name
		}
		w.list.Records = slices.DeleteFunc(slices.Clone(w.list.Records), func(r instances.Record) bool {
			return r.Key == name
		})
		w.table = nil
	case "label":
		w.record(name, func(r *instances.Record) { r.Labels = labels })
	case "list":
		w.record(name, func(*instances.Record) {})
	case "addressless":
		r := &instances.Record{Key: addressOf(name), Addrs: []string{addressOf(name)}, IsUnresolved: true}
		w.list.Hosts = []instances.Host{{Name: r.Key, Unresolved: r, IsAddressless: true}}
	case "withdraw":
		w.record(name, func(r *instances.Record) {
			r.Listed = false
			r.Withdrawn = true
			r.WithdrawnAt = w.now
		})
	case "ready", "unready", "deleted":
		w.record(name, func(r *instances.Record) {
			r.Pod = name
			r.State = states[event]
			r.Listed = event != "deleted"
		})
	case "down":
		w.setStatus(w.process(name), protocol.StatusDown)
	case "up":
		w.setStatus(w.process(name), protocol.StatusAlive)
	case "restart":
		w.happen("announce", name)
		w.happen("stop", name)
	case "stop":
		w.happen("leaving", name)
		w.setStatus(w.process(name), protocol.StatusLeft)
	default:
		p := w.process(name)
		p.happen(event, w.now.Sub(time.UnixMilli(int64(p.member.Entry.Started))))
		w.publish(p)
	}
}

func (p *process) happen(event string, age time.Duration) {
	switch event {
	case "serve":
		p.serve()
	case "exit":
		p.serves = false
	case "signal":
		p.ExpectExit()
	case "run-exit":
		p.serves = false
		p.ConfirmExit()
	case "terminate":
		p.Terminate()
	case "drain", "undrain":
		p.Drain(event == "drain", age)
	case "announce", "announce-recovery":
		p.PlanReturn(event != "announce")
		p.AnnounceReturn()
	case "leaving":
		p.Leave()
	case "seen":
		p.isUnseen = false
	case "fail":
		p.fails = true
	case "close-port":
		p.portClosed = true
	case "show-closed":
		p.ObservePort(true)
	case "group":
		p.groups = append(p.groups, group)
	case "route-serving":
		p.groups = append(p.groups, instances.ServingGroup+method)
	case "workers":
		p.hasWorkers = true
	case "east":
		p.zone = event
	default:
		panic(fmt.Sprintf("unknown event %q", event))
	}
}
