package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

const tick = 100 * time.Millisecond

// A world has members that serve purge and flush. Only the first one publishes the setting, and at first only that
// one has a Machine.
type world struct {
	t        *testing.T
	start    time.Time
	now      time.Time
	roster   *protocol.Roster
	list     *instances.List
	machines map[string]*Machine
	first    string

	state  map[string]*protocol.SharedEntry
	stamp  uint64
	isFull map[string]bool // the state of a node takes no entries

	takes    map[string]time.Duration // how long a recovery runs
	outcomes map[string]Outcome       // by instance, by "instance/recovery" or by "executor>instance"
	running  []run
	calls    []string // such as "b@2s", or "c>b@2s" if another node than the first one makes it
	order    []string // their methods
	reports  []string // such as "a:Noticed"
}

type run struct {
	by   string
	key  Key
	ends time.Time
}

func newWorld(t *testing.T, names ...string) *world {
	t.Helper()
	start := time.Unix(1e9, 0)
	w := &world{
		t: t, start: start, now: start, roster: &protocol.Roster{}, list: &instances.List{}, first: names[0],
		machines: map[string]*Machine{}, state: map[string]*protocol.SharedEntry{}, isFull: map[string]bool{},
		takes: map[string]time.Duration{}, outcomes: map[string]Outcome{},
	}
	for _, name := range names {
		w.join(name)
	}
	w.change(names[0], func(m *protocol.Member) { m.Entry.Groups = []string{api.ForwardGroup + "purge:@rflush,host"} })
	w.upgrade(names[0])
	return w
}

// upgrade gives members a new Machine.
func (w *world) upgrade(names ...string) {
	for _, name := range names {
		timeout := func(*protocol.Member, string) time.Duration { return 10 * time.Second }
		m := New(w.table().Named(name).Member.Entry.Info(), timeout)
		m.self.ID[len(m.self.ID)-1] = byte(w.roster.Revision) // each process has another ID
		w.machines[name] = m
		w.change(name, func(m *protocol.Member) { m.Entry.Groups = union(m.Entry.Groups, []string{ExecutorGroup}) })
		for _, e := range w.state {
			m.Changed(w.now, e)
		}
	}
}

// join adds a member that was started now.
func (w *world) join(name string, methods ...string) {
	var id peer.ID
	copy(id[:], name)
	if methods == nil {
		methods = []string{"flush", "purge"}
	}
	entry := &protocol.Entry{
		ID: id, Name: name, Addrs: []string{name + ":1"}, Handlers: methods, Started: uint64(w.now.UnixMilli()),
	}
	w.put(&protocol.Member{Entry: entry, Status: protocol.StatusAlive})
}

func (w *world) put(m *protocol.Member) {
	w.forget(m.Entry.Name)
	w.roster.Members = append(w.roster.Members, m)
	slices.SortFunc(w.roster.Members, func(a, b *protocol.Member) int { return a.Entry.ID.Compare(b.Entry.ID) })
	for _, machine := range w.machines {
		machine.MembersChanged(w.now, w.roster, w.table)
	}
}

func (w *world) forget(name string) {
	isIt := func(m *protocol.Member) bool { return m.Entry.Name == name }
	w.roster = &protocol.Roster{
		Members: slices.DeleteFunc(slices.Clone(w.roster.Members), isIt), Revision: w.roster.Revision + 1,
	}
}

func (w *world) change(name string, change func(*protocol.Member)) {
	m := *w.table().Named(name).Member
	entry := *m.Entry
	m.Entry = &entry
	change(&m)
	w.put(&m)
}

func (w *world) set(name string, status protocol.Status) {
	w.change(name, func(m *protocol.Member) {
		m.Status = status
		m.Since = w.now
	})
}

// stop ends the sidecar of a member.
func (w *world) stop(name string) {
	delete(w.machines, name)
	w.set(name, protocol.StatusLeft)
}

func (w *world) serve(name string, methods ...string) {
	w.change(name, func(m *protocol.Member) { m.Entry.Handlers = methods })
}

func (w *world) table() *instances.Table {
	return instances.Compare(w.now, w.roster, w.list, instances.NoRoll)
}

// purge ends a call of the first member with results such as "a b:no c:refused".
func (w *world) purge(results string) { w.purgeAt(w.first, results) }

func (w *world) purgeAt(caller, results string) { w.call(caller, "purge", results) }

func (w *world) call(caller, method, results string) {
	c := &Call{Method: method, Table: w.table(), Selector: &instances.Selector{}}
	c.Selector.Handler = method
	for text := range strings.FieldsSeq(results) {
		name, isMissed := strings.CutSuffix(text, ":no")
		name, isRefused := strings.CutSuffix(name, ":refused")
		c.Results = append(c.Results, Result{Name: name, Executed: !isMissed && !isRefused, IsRefused: isRefused})
	}
	w.machines[caller].CallEnded(w.now, c, c.Table)
}

// run lets time pass. The writes of one tick do not see each other.
func (w *world) run(d time.Duration) {
	table := w.table()
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(tick) {
		var writes []func()
		for _, name := range slices.Sorted(maps.Keys(w.machines)) {
			if w.machines[name].Pace() == Idle {
				continue
			}
			for _, out := range w.machines[name].Step(w.now, table) {
				switch out := out.(type) {
				case Recover:
					w.running = append(w.running, run{name, out.Key, w.now.Add(w.takes[out.Instance])})
					w.order = append(w.order, out.Recovery)
					call := fmt.Sprint(name, ">", out.Instance, "@", w.now.Sub(w.start))
					w.calls = append(w.calls, strings.TrimPrefix(call, w.first+">"))
				case Write:
					writes = append(writes, func() { w.write(name, out) })
				default:
					w.reports = append(w.reports, name+strings.Replace(fmt.Sprintf("%T", out), "recovery.", ":", 1))
				}
			}
		}
		for _, write := range writes {
			write()
		}
		w.running = slices.DeleteFunc(w.running, w.end)
	}
}

func (w *world) end(r run) bool {
	if w.now.Before(r.ends) {
		return false
	}
	name := r.key.Instance
	outcome := cmp.Or(w.outcomes[r.by+">"+name], w.outcomes[name+"/"+r.key.Recovery], w.outcomes[name])
	w.machines[r.by].Done(w.now, r.key, outcome)
	return true
}

// write replaces the values that the writer has read, like the policy siblings.
func (w *world) write(name string, out Write) {
	writer := w.machines[name]
	defer writer.Written(out.Input.Key, w.isFull[name])
	if w.isFull[name] {
		return
	}
	w.stamp = max(w.stamp+1, uint64(w.now.UnixMilli())<<16)
	e := &protocol.SharedEntry{Key: out.Input.Key}
	e.Versions = []protocol.SharedVersion{{Writer: writer.self.ID, Stamp: w.stamp, Value: out.Input.Value}}
	for _, v := range cmp.Or(w.state[e.Key], &protocol.SharedEntry{}).Versions {
		if !slices.Contains(out.Input.Seen, protocol.SharedReplaced{Writer: v.Writer, Stamp: v.Stamp}) {
			e.Versions = append(e.Versions, v)
		}
	}
	w.state[e.Key] = e
	for name, m := range w.machines {
		if !w.isFull[name] {
			m.Changed(w.now, e)
		}
	}
}

// want checks the recoveries so far, and the marks that all nodes show.
func (w *world) want(calls, pending string) {
	w.t.Helper()
	var marks []string
	for _, name := range slices.Sorted(maps.Keys(w.machines)) {
		for _, m := range w.machines[name].Pending() {
			marks = append(marks, strings.TrimPrefix(fmt.Sprint(name, ">", m.Instance, ":", m.Calls()), w.first+">"))
		}
	}
	if got := strings.Join(w.calls, " "); got != calls || strings.Join(marks, " ") != pending {
		w.t.Errorf("recoveries %q, pending %v; want %q and %q", got, marks, calls, pending)
	}
}
