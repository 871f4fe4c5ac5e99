package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// liar makes a member lie. The member takes part in all protocols, but it changes fields of the messages that it sends, does not send some of
// them, and invents others. The runtime closes a connection over which an invalid message arrives, so a liar sends only messages that reach the
// core of the receiver. Its name and ID in handshakes are correct, as with certificates for each node.
type liar struct {
	node *Node
	rng  *rand.Rand
	seen []protocol.Message // the last messages of its core, which also have data of other nodes
}

// startLying makes a node lie from now on. Then only what docs/reference/threats.md promises about other nodes
// is checked.
func (n *Node) startLying() *liar {
	w := n.world
	w.Log("%s begins to lie", n)
	w.lied, w.checks.hostile = true, true
	l := &liar{node: n, rng: rand.New(rand.NewPCG(w.cfg.Seed, 0x11a7))}
	n.lie = l.send
	l.speak()
	return l
}

// speak sends an invented message, or one that the core has sent before, over a random link. It repeats this.
func (l *liar) speak() {
	w, n := l.node.world, l.node
	if !n.Living() {
		return
	}
	w.After(time.Duration(l.rng.Int64N(int64(100*time.Millisecond))), l.speak)
	if len(n.links) == 0 {
		return
	}
	m := l.invented(messages[l.rng.IntN(len(messages))])
	if len(l.seen) > 0 && l.chance(0.5) {
		m = l.changed(l.seen[l.rng.IntN(len(l.seen))])
	}
	if m != nil {
		w.send(n, n.links[l.rng.IntN(len(n.links))].id, m)
	}
}

// send sends a message of the core, or a lie instead, or nothing.
func (l *liar) send(link protocol.LinkID, m protocol.Message) {
	if l.seen = append(l.seen, m); len(l.seen) > 50 {
		l.seen = l.seen[1:]
	}
	switch p := l.rng.Float64(); {
	case p < 0.05:
		return
	case p < 0.25:
		if lie := l.changed(m); lie != nil {
			m = lie
		}
	}
	l.node.world.send(l.node, link, m)
}

// changed returns a copy of a message with one to three different fields, or nil.
func (l *liar) changed(m protocol.Message) protocol.Message {
	frame := wire.Append(nil, m)
	return l.valid(func() protocol.Message {
		lie, err := wire.Parse(frame)
		if err != nil {
			panic(err)
		}
		for range 1 + l.rng.IntN(3) {
			l.change(reflect.ValueOf(&lie).Elem())
		}
		return lie
	})
}

// invented returns a message of the same type with random fields, or nil.
func (l *liar) invented(m protocol.Message) protocol.Message {
	return l.valid(func() protocol.Message {
		lie := reflect.New(reflect.TypeOf(m)).Elem()
		l.invent(lie)
		m, _ := reflect.TypeAssert[protocol.Message](lie)
		return m
	})
}

// valid returns the first message that the runtime of a receiver passes to its core, or nil.
func (l *liar) valid(next func() protocol.Message) protocol.Message {
	for range 20 {
		m := next()
		m = l.sign(m)
		frame, parts, err := wire.AppendSplit(nil, m)
		if err != nil {
			continue
		}
		if parts != nil {
			frame = bytes.Join(parts, nil)
		}
		if got, err := wire.Parse(frame); err == nil && wire.Check(got, verifyProof) == nil {
			return got
		}
	}
	return nil
}

// signBy signs a statement if a liar has the key: that of itself or of a node that it has invented.
func (l *liar) signBy(by peer.ID, s protocol.Statement) {
	if author := l.node.world.checks.byID[by]; author == nil || author.lie != nil {
		wire.Sign(s, func(text []byte) protocol.Proof { return proofOf(by, text) })
	}
}

// sign signs all statements in a message for which a liar has keys.
func (l *liar) sign(m protocol.Message) protocol.Message {
	l.signRecords(protocol.RecordsOf(m))
	switch m := m.(type) {
	case protocol.Gossip:
		if b, ok := m.Body.(protocol.CastBody); ok && b.Count > 0 { // nearly all random batches are malformed
			b.Count %= 8
			b.Payload = bytes.Repeat(batch.Append(nil, b.Payload), int(b.Count))
			m.Body = b
			return m
		}
		if u, ok := m.Body.(protocol.StateUpdate); ok {
			head := u.Head()
			l.signBy(m.ID.Origin, head)
			u.Proof = head.Proof
			m.Body = u
			return m
		}
	case protocol.GroupUpdate:
		head := m.Update.Head()
		l.signBy(m.Origin, head.In(m.Group))
		m.Update.Proof = head.Proof
		return m
	case protocol.StateReplicas:
		for i := range m.Replicas {
			r := &m.Replicas[i]
			if r.Base == 0 {
				r.Head.Entries = protocol.HashEntries(r.Put)
			}
			l.signBy(r.Owner, r.Head.In(m.Group))
		}
	default:
	}
	return m
}

// signRecords also signs the reports that a node is down, which every member can sign.
func (l *liar) signRecords(records []protocol.Record) {
	for i := range records {
		r := &records[i]
		if e := r.Entry; e != nil {
			if len(e.Signed) < protocol.ProofLen { // it is invented
				e.Signed = ""
			}
			l.signBy(e.ID, e)
			down := protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: r.Down}
			l.signBy(l.node.ID, &down)
			r.DownProof = down.Proof
		}
		for j := range r.Opinions {
			l.signBy(r.Opinions[j].Author, &r.Opinions[j])
		}
		if r.Tombstone != nil {
			l.signBy(l.node.ID, r.Tombstone)
		}
	}
}

// change changes a random part of a value.
func (l *liar) change(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Interface:
		part := reflect.New(v.Elem().Type()).Elem()
		part.Set(v.Elem())
		l.change(part)
		v.Set(part)
	case v.Kind() == reflect.Struct && v.NumField() > 0:
		l.change(v.Field(l.rng.IntN(v.NumField())))
	case v.Kind() == reflect.Pointer && !v.IsNil() && !l.chance(0.1):
		l.change(v.Elem())
	case v.Kind() == reflect.Slice && v.Len() > 0 && !l.chance(0.2):
		l.change(v.Index(l.rng.IntN(v.Len())))
	default:
		l.invent(v)
	}
}

// invent sets a value and all its parts.
func (l *liar) invent(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, f := range v.Fields() {
			l.invent(f)
		}
	case reflect.Interface:
		part := reflect.New(reflect.TypeOf(bodies[l.rng.IntN(len(bodies))])).Elem()
		l.invent(part)
		v.Set(part)
	case reflect.Pointer:
		if v.SetZero(); !l.chance(0.2) {
			v.Set(reflect.New(v.Type().Elem()))
			l.invent(v.Elem())
		}
	case reflect.Slice:
		size := l.rng.IntN(4)
		if v.Type() == reflect.TypeFor[[]uint64]() && l.chance(0.5) {
			size = protocol.Buckets // other numbers of hashes are invalid
		}
		v.Set(reflect.MakeSlice(v.Type(), size, size))
		for i := range size {
			l.invent(v.Index(i))
		}
	case reflect.Array:
		if v.Type() == reflect.TypeFor[peer.ID]() {
			v.Set(reflect.ValueOf(l.id()))
		} else { // a hash
			v.Index(l.rng.IntN(v.Len())).SetUint(l.rng.Uint64N(256))
		}
	case reflect.String:
		v.SetString(l.text())
	case reflect.Bool:
		v.SetBool(l.chance(0.5))
	case reflect.Int64:
		v.SetInt(int64(l.number(uint64(v.Int()))))
	default:
		v.SetUint(l.number(v.Uint()))
		for name, isList := reflect.TypeAssert[fmt.Stringer](v); isList && name.String() == "unknown"; name, _ = reflect.TypeAssert[fmt.Stringer](v) {
			v.SetUint(l.rng.Uint64N(16))
		}
	}
}

// id returns the ID of a process, also of one that has ended, or of none.
func (l *liar) id() peer.ID {
	if l.chance(0.1) {
		return peer.ID{byte(l.rng.IntN(5))}
	}
	return l.someNode().ID
}

func (l *liar) text() string {
	n := l.someNode()
	all := []string{n.Name, n.Name, n.Addr(), n.Addr(), n.host.zone, method, "topic1", "key1", lastWins, siblings, counter, "", "a", KeyIn("a", lastWins), strings.Repeat("x", 250)}
	return all[l.rng.IntN(len(all))]
}

// number returns a number that is small, large, or near the correct one or the present time.
func (l *liar) number(correct uint64) uint64 {
	small := l.rng.Uint64N(16)
	switch l.rng.IntN(6) {
	case 0:
		return correct + small
	case 1:
		return correct - small
	case 2:
		return 1<<l.rng.IntN(64) - small
	case 3:
		return uint64(l.node.clock().UnixMilli()) + small
	default:
		return small
	}
}

func (l *liar) someNode() *Node { return l.node.world.Nodes[l.rng.IntN(len(l.node.world.Nodes))] }

func (l *liar) chance(p float64) bool { return l.rng.Float64() < p }

// messages and bodies have one value of each type. A test fails if one is missing.
var (
	messages = []protocol.Message{
		protocol.Join{}, protocol.ForwardJoin{}, protocol.Neighbor{}, protocol.Accept{}, protocol.Refuse{}, protocol.Bye{}, protocol.Shuffle{},
		protocol.ShuffleReply{}, protocol.Gossip{}, protocol.IHave{}, protocol.Graft{}, protocol.GraftMiss{}, protocol.Prune{}, protocol.Last{},
		protocol.Ping{}, protocol.Pong{}, protocol.SyncHashes{}, protocol.SyncRecords{}, protocol.Call{}, protocol.CallAccepted{},
		protocol.CallDuplicate{}, protocol.Echo{}, protocol.OrphanResults{}, protocol.Cancel{}, protocol.Pull{}, protocol.CallBody{}, protocol.Ask{},
		protocol.Answer{}, protocol.StatusAsk{}, protocol.StatusAnswer{}, protocol.Help{}, protocol.Helpless{}, protocol.StateDigest{},
		protocol.StatePull{}, protocol.StateReplicas{}, protocol.GroupUpdate{},
	}
	bodies = []protocol.Body{protocol.DirectoryBody{}, protocol.BeaconBody{}, protocol.CastBody{}, protocol.StateUpdate{}}
)
