package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestStories runs the scripts in testdata/story. Each line is a command for a small cluster, followed by its result. With the
// flag -rewrite, the test writes the results into the files. With -v, it prints the events of the simulation.
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata/story", func(t *testing.T, path string) {
		s := &story{t: t}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			s.d = d
			result := s.do()
			if s.w != nil && s.w.Failed() != "" {
				t.Fatalf("%s: %s", d.Pos, s.w.Failed())
			}
			return result
		})
	})
}

// story is a running script.
type story struct {
	t *testing.T
	d *datadriven.TestData
	w *World
}

// commands returns the commands of the scripts:
//
//	world nodes=5 [seed=1]        starts a cluster; all nodes n0, n1 … have the contacts n0 and n1
//	run 5s                        simulates this time
//	settled [within=10s]          waits until all running nodes are one cluster
//	kill|pause|resume|leave n1    ends, pauses or continues nodes
//	restart n1                    starts a new process on the host of a node that has ended
//	cut|mend|break n1 n2          stops all data between two nodes, ends this, or resets their connections
//	partition|heal n1 n2          cuts nodes off from all others, or ends this
//	cut-receiving|cut-sending n1  stops all data to or from a node
//	ask n0 [n1 n2] budget=2s      calls these nodes or all; prints the results
//	publish n0                    broadcasts; prints which nodes have the broadcast after two seconds
//	members n0                    prints the other members that n0 knows
func (s *story) commands() map[string]func(names []*Node) string {
	each := func(do func(n *Node)) func([]*Node) string {
		return func(names []*Node) string {
			for _, n := range names {
				do(n)
			}
			return ""
		}
	}
	pair := func(do func(a, b *Node)) func([]*Node) string {
		return func(names []*Node) string { do(names[0], names[1]); return "" }
	}
	return map[string]func([]*Node) string{
		"world": s.world, "settled": s.settled, "ask": s.ask, "publish": s.publish, "members": s.members,
		"run":           func([]*Node) string { s.w.Run(s.duration(s.d.CmdArgs[0].Key)); return "" },
		"kill":          each(func(n *Node) { s.w.Crash(n) }),
		"pause":         each(func(n *Node) { s.w.Pause(n) }),
		"resume":        each(func(n *Node) { s.w.Resume(n) }),
		"leave":         each(func(n *Node) { s.w.Leave(n) }),
		"restart":       each(func(n *Node) { s.w.Restart(n).Contacts(s.w.Nodes[0].Addr(), s.w.Nodes[1].Addr()) }),
		"cut-receiving": each(func(n *Node) { s.w.CutReceiving(n) }),
		"cut-sending":   each(func(n *Node) { s.w.CutSending(n) }),
		"cut":           pair(func(a, b *Node) { s.w.Cut(a, b) }),
		"mend":          pair(func(a, b *Node) { s.w.Mend(a, b) }),
		"break":         pair(func(a, b *Node) { s.w.Break(a, b) }),
		"partition":     func(names []*Node) string { s.w.Partition(names); return "" },
		"heal":          func(names []*Node) string { s.w.Heal(names); return "" },
	}
}

func (s *story) do() string {
	s.t.Helper()
	do := s.commands()[s.d.Cmd]
	if do == nil {
		s.d.Fatalf(s.t, "there is no command %s", s.d.Cmd)
	}
	var names []*Node
	for _, a := range s.d.CmdArgs {
		if len(a.Vals) == 0 && strings.HasPrefix(a.Key, "n") && s.w != nil {
			names = append(names, s.node(a.Key))
		}
	}
	return do(names)
}

// node returns the last process with a name.
func (s *story) node(name string) *Node {
	for _, n := range slices.Backward(s.w.Nodes) {
		if n.Name == name {
			return n
		}
	}
	s.d.Fatalf(s.t, "there is no node %s", name)
	return nil
}

func (s *story) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.d.Fatalf(s.t, "%v", err)
	}
	return d
}

// arg returns the value of an argument, or its default.
func (s *story) arg(name, otherwise string) string {
	for _, a := range s.d.CmdArgs {
		if a.Key == name && len(a.Vals) == 1 {
			return a.Vals[0]
		}
	}
	return otherwise
}

func (s *story) world([]*Node) string {
	var nodes, seed int
	if _, err := fmt.Sscan(s.arg("nodes", "5")+" "+s.arg("seed", "1"), &nodes, &seed); err != nil {
		s.d.Fatalf(s.t, "%v", err)
	}
	cfg := LAN(uint64(seed))
	if testing.Verbose() {
		cfg.Log = func(line string) { fmt.Println(line) }
	}
	s.w = New(cfg)
	for range nodes {
		s.w.Start()
	}
	for _, n := range s.w.Nodes {
		n.Contacts(s.w.Nodes[0].Addr(), s.w.Nodes[1].Addr())
	}
	return ""
}

func (s *story) settled([]*Node) string {
	limit := s.duration(s.arg("within", "10s"))
	if _, ok := s.w.Until(limit, func() bool { return s.w.Settled() == "" }); !ok {
		return fmt.Sprintf("not within %v: %s", limit, s.w.Settled())
	}
	return fmt.Sprintf("within %v", limit)
}

func (s *story) ask(names []*Node) string {
	var sel protocol.Selector
	for _, n := range names[1:] {
		sel.IDs = append(sel.IDs, n.ID)
	}
	sel.NotSelf = s.arg("self", "yes") == "no"
	budget := s.duration(s.arg("budget", "2s"))
	call := names[0].Ask(sel, budget, 32, 0)
	s.w.Until(budget+lateBy, func() bool { return call.Done })
	by := map[string][]string{}
	for id, v := range call.Targets { // any order: lines sorts them
		result := "no result"
		if v != nil {
			result = fmt.Sprintf("%v, executed %v", v.Verdict, v.Executed)
		}
		by[result] = append(by[result], s.w.checks.byID[id].Name)
	}
	return lines(by)
}

// lines returns a line with the names for each key.
func lines(by map[string][]string) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(by)) {
		slices.Sort(by[key])
		fmt.Fprintf(&b, "%s: %s\n", key, strings.Join(by[key], " "))
	}
	return b.String()
}

func (s *story) publish(names []*Node) string {
	names[0].Publish("news", 32)
	b := s.w.apps.broadcasts[len(s.w.apps.broadcasts)-1]
	s.w.Run(2 * time.Second)
	by := map[string][]string{}
	for _, n := range s.w.Nodes {
		switch {
		case b.delivered[n]:
			by["received"] = append(by["received"], n.Name)
		case n.Living():
			by["not received"] = append(by["not received"], n.Name)
		}
	}
	return lines(by)
}

func (s *story) members(names []*Node) string {
	by := map[string][]string{}
	for _, m := range names[0].core.Roster().Members {
		if m.Entry.ID == names[0].ID {
			continue
		}
		status := m.Status.String()
		if m.Superseded {
			status += ", superseded"
		}
		by[status] = append(by[status], m.Entry.Name)
	}
	return lines(by)
}
