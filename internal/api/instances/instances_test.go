package instances

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func addr(n int) string { return fmt.Sprintf("10.0.0.%d:7827", n) }

func member(n int, name string, status protocol.Status, handlers ...string) *protocol.Member {
	entry := &protocol.Entry{ID: peer.ID{byte(n)}, Name: name, Addrs: []string{addr(n)}, Handlers: handlers, Started: uint64(n)}
	return &protocol.Member{Entry: entry, Status: status, Since: now.Add(-10 * time.Minute)}
}

func alive(n int, name string, handlers ...string) *protocol.Member {
	return member(n, name, protocol.StatusAlive, handlers...)
}

func pod(n int, name string, state State) Record {
	return Record{Key: fmt.Sprint(name, n), Addrs: []string{addr(n)}, Pod: name, State: state, Listed: true, Since: now.Add(-time.Hour)}
}

func address(n int) Record { return pod(n, "", "") }

func with(r Record, change func(*Record)) Record {
	change(&r)
	return r
}

type members = []*protocol.Member

func TestACallSelectsEachInstanceOnce(t *testing.T) {
	serves := protocol.Selector{Handler: "m"}
	for name, c := range map[string]struct {
		members  members
		records  []Record
		selector Selector
		want     string // missing instances have a !
	}{
		"a pod that serves is missing": {
			members: members{alive(1, "a-1")}, records: []Record{pod(1, "a-1", Serving), pod(2, "a-2", Serving)}, want: "a-1 a-2!",
		},
		"a terminating pod does not stand in for it": {
			members: members{alive(1, "a-1"), alive(3, "a-3")},
			records: []Record{pod(1, "a-1", Serving), pod(2, "a-2", Serving), pod(3, "a-3", Terminating)}, want: "a-1 a-2! a-3",
		},
		"a starting pod is not expected": {members: members{alive(1, "a-1")}, records: []Record{pod(2, "a-2", Starting)}, want: "a-1"},
		"unless all are required": {
			members: members{alive(1, "a-1")}, records: []Record{pod(2, "a-2", Starting)},
			selector: Selector{Require: RequireAll}, want: "a-1 a-2!",
		},
		"a node can have another name than its pod": {members: members{alive(1, "x")}, records: []Record{pod(1, "a-1", Serving)}, want: "x"},
		"or another address":                        {members: members{alive(1, "a-1")}, records: []Record{pod(9, "a-1", Serving)}, want: "a-1"},
		"a member that is down for long keeps its name": {
			members: members{alive(1, "x"), member(2, "y", protocol.StatusDown)}, records: []Record{address(2)}, want: "x y!",
		},
		"two sources list one address": {members: members{alive(1, "x")}, records: []Record{address(2), pod(2, "a-2", Serving)}, want: "a-2! x"},
		"a new pod has the address of one that left": {
			members: members{alive(1, "x"), member(2, "a-2", protocol.StatusLeft)},
			records: []Record{pod(2, "a-2", Terminating), with(pod(2, "a-3", Serving), func(r *Record) { r.Since = now })}, want: "a-3! x",
		},
		"a load balancer leads to a member": {
			members: members{alive(1, "x")}, records: []Record{with(address(9), func(r *Record) { r.Reached = peer.ID{1} })}, want: "x",
		},
		"an address of an unused IP version is no instance": {
			members: members{alive(1, "x")}, records: []Record{with(address(1), func(r *Record) { r.Addrs = []string{"[fd00::1]:7827"} })}, want: "x",
		},
		"a withdrawn address is no instance": {
			members: members{alive(1, "x")}, records: []Record{with(address(2), func(r *Record) { r.Listed = false })}, want: "x",
		},
		"a completed Job is no instance": {
			members: members{alive(1, "x"), member(2, "j", protocol.StatusLeft)}, records: []Record{pod(2, "j", Starting)},
			selector: Selector{Require: RequireAll}, want: "x",
		},
		"pods of one name in two namespaces": {
			members: members{alive(1, "a-0.shop")},
			records: []Record{
				with(pod(1, "a-0", Serving), func(r *Record) { r.Namespace = "shop" }),
				with(pod(2, "a-0", Serving), func(r *Record) { r.Namespace = "test" }),
			},
			want: "a-0! a-0.shop",
		},
		"a workload excludes others": {
			members: members{alive(1, "a-1"), alive(3, "b-3")}, records: []Record{pod(2, "a-2", Serving), pod(4, "b-4", Serving)},
			selector: Selector{Workload: "a"}, want: "a-1 a-2!",
		},
		"a label selects missing pods": {
			members:  members{alive(1, "a-1")},
			records:  []Record{pod(1, "a-1", Serving), with(pod(2, "a-2", Serving), func(r *Record) { r.Labels = map[string]string{"k": "v"} })},
			selector: Selector{Labels: map[string]string{"k": "v"}}, want: "a-2!",
		},
		"members stand for the missing pods of their workload": {
			members: members{alive(1, "a-1", "m"), alive(3, "b-3")},
			records: []Record{
				pod(1, "a-1", Serving), pod(2, "a-2", Serving), pod(3, "b-3", Serving), pod(4, "b-4", Serving), pod(5, "c-5", Serving),
			},
			selector: Selector{Selector: serves}, want: "a-1 a-2! c-5!",
		},
		"a pod that lacks the route of its workload": {
			members:  members{alive(1, "a-1", "m"), alive(2, "a-2"), alive(3, "b-3"), alive(4, "a-4")},
			records:  []Record{pod(1, "a-1", Serving), pod(2, "a-2", Serving), pod(3, "b-3", Serving)},
			selector: Selector{Selector: serves, WholeWorkloads: true}, want: "a-1 a-2",
		},
		"a sidecar that stopped after its application disconnected": {
			members: members{alive(1, "x", "m"), member(2, "y", protocol.StatusLeft)}, records: []Record{address(2)},
			selector: Selector{Selector: serves}, want: "x y!",
		},
	} {
		if c.selector.Require == "" {
			c.selector.Require = RequireMembers
		}
		table := Compare(now, &protocol.Roster{Self: peer.ID{1}, Members: c.members}, &List{Records: c.records})
		var got []string
		for _, i := range table.Select(now, &c.selector) {
			if i.IsMissing(now) {
				got = append(got, i.Name+"!")
			} else {
				got = append(got, i.Name)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: selected %v, want %s", name, got, c.want)
		}
		if table.IsPlain(now, &c.selector) && strings.Contains(c.want, "!") {
			t.Errorf("%s: the call is left to the member list, which lacks an instance", name)
		}
	}
}

func TestTheNameOfAPodHasItsWorkload(t *testing.T) {
	long := strings.Repeat("x", 50)
	for pod, want := range map[string][]string{
		"cart-api-5d4f8b7c9-x7k2p":  {"cart-api", "deploy/cart-api", "Deployment/cart-api.shop", "!cart", "!sts/cart-api", "!cart-api.test"},
		"db-2024-0":                 {"db-2024", "statefulset/db-2024", "!db", "!deployment/db-2024"},
		"agent-x7k2p":               {"agent", "daemonset/agent"},
		long + "-5d4f8b7x7k2p":      {long, "deployment/" + long},
		long + "-yyyyyyyx7k2p":      {long + "-yyyyyyyyyy"},
		"standalone":                {"!standalone"},
		"cart-api-5d4f8b7c9-24567":  {"deployment/cart-api"},
		"cart-canary-bcdf456-x7k2p": {"cart-canary", "!cart"},
	} {
		for _, text := range want {
			text, isNot := strings.CutPrefix(text, "!")
			if w := workloadOf(pod, "shop"); !ValidWorkload(text) || w.is(text) == isNot {
				t.Errorf("%s has the workload %+v; matches %s: %t", pod, w, text, isNot)
			}
		}
	}
	if ValidWorkload("service/cart") || ValidWorkload("deployment/") {
		t.Error("an invalid workload is accepted")
	}
}

func TestOnlyFailuresOfInstancesThatShouldWorkCount(t *testing.T) {
	for _, c := range []struct {
		state                     State // that the source reports
		verdict                   string
		byDefault, requireServing bool
	}{
		{Serving, "no_handler", true, true},
		{Serving, "rejected", true, true},
		{Starting, "no_handler", true, false},
		{Starting, "app_error", true, false},
		{Terminating, "no_handler", false, false},
		{Terminating, "left", false, false},
		{Terminating, "app_error", true, false},
		{Terminating, "timed_out", true, false},
		{Terminating, "rejected", true, false}, // it was drained, and its application still runs
		{"", "no_handler", true, false},        // the port of its route is closed
		{"", "timed_out", true, true},
		{"", "rejected: the node is draining and accepts no new calls", true, false},
		{"", "rejected: the node is leaving the cluster", true, true}, // its address is still listed
	} {
		record := pod(1, "a-1", c.state)
		i := &Instance{Member: alive(1, "a-1", "m"), Record: &record}
		f := &Failure{Method: "m", Before: i, After: i}
		f.Verdict, f.Reason, _ = strings.Cut(c.verdict, ": ")
		_, byDefault := RequireMembers.Judge(now, f)
		_, serving := RequireServing.Judge(now, f)
		if byDefault != c.byDefault || serving != c.requireServing {
			t.Errorf("%+v: counts by default: %t, with serving: %t", c, byDefault, serving)
		}
	}
}
