package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/race"
	"github.com/starlingmesh/starling/overlay/internal/core"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// TestALiarLiesInEveryField fails if the protocol has a message, or a field in it, that a liar does not change.
func TestALiarLiesInEveryField(t *testing.T) {
	quick.SkipHeavy(t)
	w := start(t, 1, 3, 1)
	l := w.Nodes[0].startLying()
	var names []string
	for _, m := range messages {
		names = append(names, wire.Type(m))
		name, seen := reflect.TypeOf(m).Name(), values{}
		constant := fieldsOf(name, reflect.TypeOf(m))
		for tries := 0; tries < 10_000 && len(constant) > 0; tries++ {
			if lie := l.invented(m); lie != nil {
				seen.add(name, reflect.ValueOf(lie))
				constant = slices.DeleteFunc(constant, func(field string) bool {
					notSent := field == "Gossip.Body(CastBody).Mode" || strings.HasSuffix(field, "Request.Count")
					return len(seen[field]) > 1 || notSent
				})
			}
		}
		if len(constant) > 0 {
			t.Errorf("a liar always sends the same value in %v", constant)
		}
	}
	for _, name := range wire.Types() {
		if !slices.Contains(names, name) {
			t.Errorf("a liar does not send the message %s", name)
		}
	}
}

// values has the different values of each field, at most two.
type values map[string]map[string]bool

func (s values) add(path string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Interface:
		s.add(path+"("+v.Elem().Type().Name()+")", v.Elem())
	case reflect.Pointer:
		if !v.IsNil() {
			s.add(path, v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			s.add(path, v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			s.add(path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	default:
		if s[path] == nil {
			s[path] = map[string]bool{}
		}
		if len(s[path]) < 2 {
			s[path][fmt.Sprint(v)] = true
		}
	}
}

// fieldsOf returns the paths of all fields that a message can have.
func fieldsOf(path string, t reflect.Type) (all []string) {
	switch t.Kind() {
	case reflect.Interface:
		for _, b := range bodies {
			all = append(all, fieldsOf(path+"("+reflect.TypeOf(b).Name()+")", reflect.TypeOf(b))...)
		}
	case reflect.Pointer, reflect.Slice:
		return fieldsOf(path, t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			all = append(all, fieldsOf(path+"."+f.Name, f.Type)...)
		}
	default:
		return []string{path}
	}
	return all
}

// beLiedTo simulates a small cluster in which one member lies for 20 s and then ends. Meanwhile others join, crash, call, publish and write.
// Afterwards, the others must be one cluster in which everything works.
func beLiedTo(seed uint64, log func(string)) *World {
	rng := rand.New(rand.NewPCG(seed, 0xbe11ed))
	cfg := LAN(seed)
	cfg.Signed, cfg.Log = true, log
	cfg.Core.Broadcast.MissingMax = 64 // nodes need most of their time for numbers that only the liar has used
	if seed%2 == 0 {
		cfg.Groups = OverlappingGroups
	}
	w := New(cfg)
	discover := func(n *Node) { n.Contacts(w.hosts[0].addr, w.hosts[1].addr, w.hosts[2].addr) }
	w.OnContactsWanted(discover)
	for range 4 + rng.IntN(4) {
		w.Start()
	}
	for _, n := range w.Nodes {
		discover(n)
	}
	w.Run(5 * time.Second)
	liar := w.Nodes[rng.IntN(len(w.Nodes))]
	liar.startLying()
	correct := func() []*Node {
		return slices.DeleteFunc(w.Running(), func(n *Node) bool { return n.lie != nil })
	}
	for range 40 {
		all := correct()
		n := all[rng.IntN(len(all))]
		group := n.Groups()[rng.IntN(len(n.Groups()))]
		switch p := rng.IntN(20); {
		case p < 6:
			n.Ask(protocol.Selector{}, time.Second, 32, 0)
		case p < 12:
			n.Publish("topic1", 50)
		case p < 15:
			n.Write(KeyIn(group, fmt.Sprint("key", rng.IntN(3))))
		case p < 18:
			n.WriteSharedIn(group, protocol.SharedOp(rng.IntN(int(protocol.SharedAdd)+1)))
		case p < 19 && len(all) > 3:
			w.Crash(n)
			discover(w.StartOn(n.host))
		default:
			discover(w.Start())
		}
		w.Run(500 * time.Millisecond)
	}
	w.Crash(liar)
	nodes, problem := correct(), ""
	took, _ := w.Until(90*time.Second, func() bool { problem = w.SettledAmong(nodes); return problem == "" })
	if problem != "" {
		w.Fail("the correct nodes have not recovered %v after the liar has ended: %s", took, problem)
	}
	w.mustWork(nodes)
	return w
}

// mustWork checks that calls, broadcasts and entries of all nodes reach all nodes. Some of the first ones after an attack can be lost, because the
// liar has used their numbers.
func (w *World) mustWork(nodes []*Node) {
	problem := ""
	for range 5 {
		first, calls := w.Broadcasts(), map[*Node]*Call{}
		for _, n := range nodes {
			n.Publish("topic1", 50)
			for _, group := range n.Groups() {
				n.Write(KeyIn(group, "last"))
			}
			calls[n] = n.Ask(protocol.Selector{}, 5*time.Second, 32, 0)
		}
		if _, done := w.Until(core.Default().Broadcast.GiveUpAfter+time.Second, func() bool {
			problem = w.worked(nodes, first, calls)
			return problem == ""
		}); done || w.Failed() != "" {
			return
		}
		w.Log("%s", problem)
	}
	w.Fail("after the liar has ended: %s", problem)
}

func (w *World) worked(nodes []*Node, first int, calls map[*Node]*Call) string {
	for _, n := range nodes {
		for _, o := range nodes {
			if v := calls[n].Targets[o.ID]; v == nil || v.Verdict != protocol.Replied {
				return fmt.Sprintf("%v has not replied to a call of %v: %+v", o, n, v)
			}
			for _, group := range n.Groups() {
				if key := KeyIn(group, "last"); n.shown[o.ID][key] != o.owned[key] {
					return fmt.Sprintf("R4: %v shows the entry %s=%q of %v, which is %q", n, key, n.shown[o.ID][key], o, o.owned[key])
				}
			}
		}
	}
	return w.AllArrived(nodes, first, w.now)
}

var liarsFlag = flag.Uint64("liars", 400, "number of simulations of TestLiars; at most 6 with -short")

// TestLiars simulates small clusters in which one member lies. With -seed, it runs only one simulation, and with -v it prints the events.
func TestLiars(t *testing.T) {
	quick.SkipHeavy(t)
	if race.Enabled {
		t.Skip("each simulation has only one goroutine, so the race detector finds nothing")
	}
	var log func(string)
	first, last := uint64(1), *liarsFlag
	if testing.Short() {
		last = min(last, 6)
	}
	if *SeedFlag != 0 {
		first, last = *SeedFlag, *SeedFlag
		if testing.Verbose() {
			log = func(line string) { fmt.Println(line) }
		}
	}
	var next atomic.Uint64
	var wg sync.WaitGroup
	next.Store(first - 1)
	for range 2 {
		wg.Go(func() {
			for seed := next.Add(1); seed <= last; seed = next.Add(1) {
				if w := beLiedTo(seed, log); w.Failed() != "" {
					t.Errorf("go test ./overlay/internal/sim -run TestLiars -v -seed %d\n%.2000s", seed, w.Failed())
				}
			}
		})
	}
	wg.Wait()
}
