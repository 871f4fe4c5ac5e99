package instances

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// When all sidecars restart together, no member remembers their announcements. So a sidecar that returns leaves its
// successor a note of the serving members. Calls wait for these former members, and then leave out those that have not
// returned. They are neither in Table.Roster nor among the table's instances.

// Former is a member that served when this node's previous sidecar left. Files store it as JSON.
type Former struct {
	ID      peer.ID           `json:"id"`
	Name    string            `json:"name"`
	Started uint64            `json:"started"`
	Addrs   []string          `json:"addresses,omitempty"`
	Zone    string            `json:"zone,omitempty"`
	Tags    map[string]string `json:"tags,omitempty"`
	Methods []string          `json:"methods"`
	Groups  []string          `json:"groups,omitempty"`
}

// Serving returns the note for this node's successor, sorted by name. It is empty unless the node has announced its
// return.
func (t *Table) Serving(now time.Time) (note []Former) {
	if self := t.Roster.Get(t.Roster.Self); self == nil || !announcesReturn(self.Entry) {
		return nil
	}
	isAbsent := map[*protocol.Member]bool{}
	for _, i := range t.absent { // a restart must not end what calls know about them
		isAbsent[i.Member] = !deadline.Due(now, t.expiry(i))
	}
	newest := map[string]*protocol.Entry{}
	for _, m := range slices.Concat(t.Roster.Members, t.former) {
		e := m.Entry
		goesOn := isAbsent[m] || (announcesReturn(e) && isInTime(now, m)) || (m.TakesPart() && !m.Doubtful && !e.Draining)
		if other := newest[e.Name]; goesOn && len(ServedAtStop(e)) > 0 && (other == nil || e.Started > other.Started) {
			newest[e.Name] = e
		}
	}
	for _, name := range slices.Sorted(maps.Keys(newest)) {
		e := newest[name]
		note = append(note, Former{
			ID: e.ID, Name: name, Started: e.Started, Addrs: e.Addrs, Zone: e.Zone, Tags: protocol.TagMap(e.Tags),
			Methods: e.Handlers, Groups: slices.DeleteFunc(slices.Clone(e.Groups), isReturnGroup),
		})
	}
	return note
}

// LeftAt returns the member as if it had announced its return, and left at some time.
func (f *Former) LeftAt(at time.Time) *protocol.Member {
	return &protocol.Member{Status: protocol.StatusLeft, Since: at, Entry: &protocol.Entry{
		ID: f.ID, Name: f.Name, Started: f.Started, Addrs: f.Addrs, Zone: f.Zone, Tags: protocol.TagList(f.Tags),
		Handlers: f.Methods, Groups: append(slices.Clip(f.Groups), protocol.ReturnsGroup), Left: true,
	}}
}

// noteFormer keeps the former members that the member list lacks. A complete list decides itself which instances
// exist, so next to one they only show what a new sidecar's application is about to register.
func (t *Table) noteFormer(former []*protocol.Member) {
	for _, m := range former {
		mayExist := !t.List.hasAll() || len(t.Processes(m.Entry.Name)) > 0
		if mayExist && t.Roster.Get(m.Entry.ID) == nil {
			t.former = append(t.former, m)
		}
	}
}

// instanceOf returns the instance with the name of a member, which can be a former one.
func (t *Table) instanceOf(m *protocol.Member) *Instance {
	if i := t.byName[m.Entry.Name]; i != nil {
		return i
	}
	return &Instance{Name: m.Entry.Name, Member: m}
}
