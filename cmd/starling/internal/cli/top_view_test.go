package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// cluster has the members and their replies.
type cluster struct {
	members []*starlingv1.Member
	replies []*starlingv1.NodeVerdict
}

func (c *cluster) member(name, id, status string) {
	c.members = append(c.members, &starlingv1.Member{Name: name, NodeId: id, Status: status, Self: name == "self"})
}

// replied adds an alive member and its reply.
func (c *cluster) replied(name string, s health.Stats) {
	text, err := json.Marshal(s)
	if err != nil {
		panic(err)
	}
	c.member(name, name, "alive")
	c.replies = append(c.replies, &starlingv1.NodeVerdict{
		NodeId: name, Verdict: "replied", ElapsedSeconds: 0.001, Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: text}},
	})
}

func (c *cluster) failed(name, status, verdict, reason string) {
	c.member(name, name, status)
	c.replies = append(c.replies, &starlingv1.NodeVerdict{NodeId: name, Verdict: verdict, Reason: reason})
}

func names(s *health.Sample) string {
	var all []string
	for _, n := range s.Nodes {
		all = append(all, n.Name)
	}
	return strings.Join(all, " ")
}

func TestRatesAreDifferencesBetweenRepliesOfOneProcess(t *testing.T) {
	var v health.View
	var first, second cluster
	first.replied("self", health.Stats{Uptime: 10, Started: 100, Served: 7})
	first.replied("busy", health.Stats{Uptime: 20, Started: 100, Failed: 10, Served: 50, Errors: 5, Handled: 10, Handling: 1})
	first.replied("restarted", health.Stats{Uptime: 1000, Started: 5000})
	for _, n := range v.Add(first.members, first.replies).Nodes {
		if n.Rates != nil {
			t.Errorf("%s has rates after one reply", n.Name)
		}
	}
	second.replied("self", health.Stats{Uptime: 12, Started: 101, Served: 7})
	second.replied("busy", health.Stats{Uptime: 22, Started: 300, Failed: 14, Served: 60, Errors: 7, Handled: 20, Handling: 3})
	second.replied("restarted", health.Stats{Uptime: 1, Started: 10})
	s := v.Add(second.members, second.replies)
	if got := *s.Nodes[0].Rates; got != (health.Rates{}) { // its one call is that of starling top
		t.Errorf("an idle node has the rates %+v", got)
	}
	if got, want := *s.Nodes[1].Rates, (health.Rates{Started: 100, Failed: 2, Served: 5, Errors: 1, Handler: 0.2}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s.Nodes[2].Rates != nil {
		t.Errorf("a restarted node has the rates %+v", s.Nodes[2].Rates)
	}
	if s.Started != 100 || s.Failed != 2 {
		t.Errorf("all nodes: %v and %v failed", s.Started, s.Failed)
	}
}

func TestNodesWithProblemsAreAtTheTop(t *testing.T) {
	var v health.View
	var c cluster
	c.replied("fine", health.Stats{Version: "2"})
	c.replied("wrong-clock", health.Stats{Version: "2", Problems: []string{"clock: 2 hours ahead"}})
	c.replied("slow", health.Stats{Version: "2"})
	c.replies[2].ElapsedSeconds = 0.9
	c.replied("fine-2", health.Stats{Version: "1"})
	c.failed("hangs", "suspect", "unreachable", "no reply")
	c.failed("stops", "alive", "rejected", "the node is draining")
	c.member("crashed", "c", "down")
	c.member("left", "l", "left")
	c.member("fine", "previous process", "down")
	s := v.Add(c.members, c.replies)
	s.Sort(health.Orders[0])
	if got := names(s); got != "crashed hangs slow wrong-clock stops fine fine-2" {
		t.Errorf("the order is %s", got)
	}
	text := strings.Join(sampleTable(s).Lines(0, false), "\n")
	for _, want := range []string{
		`crashed +down +.*more than a minute`, `hangs +suspect +no reply \(unreachable\)`, `slow +alive .* slow to reply`, `wrong-clock .* clock: 2 hours ahead`,
		`stops +draining +the node is draining`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no line matches %s:\n%s", want, text)
		}
	}
	s.Listed = 9
	got := topSummary(s)
	if !strings.HasPrefix(got, "5 alive, 1 suspect, 1 down;") || !strings.Contains(got, "discovery lists 9 nodes") ||
		!strings.HasSuffix(got, "versions: 1 (1 nodes), 2 (3 nodes)") {
		t.Errorf("the summary is %s", got)
	}
}

func TestAnOrderAppliesToAllNodes(t *testing.T) {
	var v health.View
	var c cluster
	for i := range 500 {
		c.replied(fmt.Sprintf("n%03d", 499-i), health.Stats{Memory: uint64(i % 250)})
	}
	s := v.Add(c.members, c.replies)
	for name, want := range map[string]string{"name": "n000 n001 n002", "memory": "n000 n250 n001", "trouble": "n000 n001 n002"} {
		for _, o := range health.Orders {
			if o.Name != name {
				continue
			}
			if s.Sort(o); !strings.HasPrefix(names(s), want) {
				t.Errorf("by %s: %.30s", name, names(s))
			}
		}
	}
}

func TestANodeCannotControlTheTerminal(t *testing.T) {
	var v health.View
	var c cluster
	c.replied("a", health.Stats{Version: "\x1b[2J" + strings.Repeat("x", 1000), Problems: []string{"\x1b]0;title\a"}})
	c.failed("b", "alive", "app_error", "\x1b[2J\u202e")
	c.failed("c", "alive", "replied", "")
	s := v.Add(c.members, c.replies)
	s.Versions["\x1b[2J"] = 1
	for _, line := range append(sampleTable(s).Lines(0, false), topSummary(s)) {
		if strings.ContainsAny(line, "\x1b\a\u202e") || len(line) > 400 {
			t.Errorf("%q", line)
		}
	}
}

func TestANarrowScreenShowsEachProblemWhole(t *testing.T) {
	const width, height = 60, 10
	reason := strings.Repeat("a step failed: ", 6) + "refused"
	var c cluster
	c.replied("checkout-7d9f8b6c5d-long-abcde", health.Stats{Problems: []string{"clock: 2 hours ahead"}})
	for i := range 7 {
		c.failed(fmt.Sprint("n", i), "suspect", "lost", fmt.Sprint(reason, i))
	}
	top := &topTable{order: health.Orders[0], sample: new(health.View).Add(c.members, c.replies)}
	var seen strings.Builder
	look := func() {
		lines := top.lines(width, height)
		if len(lines) > height {
			t.Errorf("%d lines", len(lines))
		}
		for _, line := range lines {
			if len([]rune(line)) > width {
				t.Errorf("too long: %s", line)
			}
			seen.WriteString(strings.TrimPrefix(line, "  "))
		}
	}
	for range len(c.members) {
		look()
		top.press(" ")
	}
	top.err = errors.New(reason + " here")
	look()
	wanted := []string{"-long-abcde", "clock: 2 hours ahead", "no new data: " + reason + " here"}
	for i := range 7 {
		wanted = append(wanted, fmt.Sprint(reason, i))
	}
	for _, want := range wanted {
		if !strings.Contains(seen.String(), want) {
			t.Errorf("no page has %q", want)
		}
	}
}
