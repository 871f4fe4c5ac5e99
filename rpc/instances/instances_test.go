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
	c := &entry.Condition
	*c = protocol.Condition{Version: 1, Leaves: status == protocol.StatusLeft, WasListed: true}
	if len(handlers) > 0 {
		c.App = protocol.AppRuns
	}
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
		"a former member is expected while its pod is not ready": {
			members: members{alive(1, "x"), member(2, "a-2", protocol.StatusLeft), member(3, "a-3", protocol.StatusDown)},
			records: []Record{pod(2, "a-2", Starting), pod(3, "a-3", Starting)}, want: "a-2! a-3! x",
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
		table := Compare(now, &protocol.Roster{Self: peer.ID{1}, Members: c.members}, &List{Records: c.records}, NoRoll)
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
		"cart-db-x7k2p":             {"cart-db", "!cart", "!deployment/cart"},
		"standalone":                {"!standalone"},
		"cart-api-5d4f8b7c9-24567":  {"deployment/cart-api"},
		"cart-canary-bcdf456-x7k2p": {"cart-canary", "!cart"},
	} {
		for _, text := range want {
			text, isNot := strings.CutPrefix(text, "!")
			if !ValidWorkload(text) || isPodOf(pod, "shop", text) == isNot {
				t.Errorf("%s is a pod of %s: %t", pod, text, isNot)
			}
		}
	}
	if ValidWorkload("service/cart") || ValidWorkload("deployment/") {
		t.Error("an invalid workload is accepted")
	}
}

// The names of the pods are those that Kubernetes generates.
func TestAWorkloadOfEachValidNameHasItsPods(t *testing.T) {
	generate := func(prefix string) string { return prefix[:min(len(prefix), prefixMax)] + "x7k2p" }
	names := []string{"cart.v2", "api-bcdf456", "db-24567", "shard-7", "log-x7k2p", "cart.shop"}
	for length := 40; length <= 70; length++ {
		names = append(names, strings.Repeat("x", length), strings.Repeat("x", length)+"-db")
	}
	for _, name := range names {
		for kind, podName := range map[string]string{
			"deployment": generate(name + "-5d4f8b7c96-"), "daemonset": generate(name + "-"), "statefulset": name + "-24567",
		} {
			record := with(pod(1, podName, Serving), func(r *Record) { r.Namespace = "shop" })
			listedPod, onlyMember := &Instance{Record: &record}, &Instance{Name: podName + ".shop", Member: alive(1, "")}
			for _, text := range []string{name, kind + "/" + name, name + ".shop"} {
				if !listedPod.belongsTo(text) || !onlyMember.belongsTo(text) {
					t.Errorf("%s is no pod of %s", podName, text)
				}
			}
			if listedPod.belongsTo("y" + name) {
				t.Errorf("%s is a pod of another workload", podName)
			}
		}
	}
}

func TestOnlyTheFirstCallWaitsUntilTheInstanceShowsASignOfLife(t *testing.T) {
	tableWith := func(r Record, m ...*protocol.Member) (*Table, *Instance) {
		table := Compare(now, &protocol.Roster{Members: append(m, alive(1, "x"))}, &List{Records: []Record{r}}, NoRoll)
		return table, table.byKey[r.Key]
	}
	var waits Waits
	table, missing := tableWith(address(2))
	waits.Add(now, table, missing, 5*time.Second)
	_, returned := tableWith(address(2), member(2, "y", protocol.StatusLeft))
	_, listedAgain := tableWith(with(address(2), func(r *Record) { r.Since = now }))
	for name, c := range map[string]struct{ got, want bool }{
		"the same timeout":         {waits.IsInVain(now, missing, 5*time.Second+time.Millisecond), true},
		"a shorter timeout":        {waits.IsInVain(now, missing, time.Second), true},
		"a longer timeout":         {waits.IsInVain(now, missing, 6*time.Second), false},
		"a call that waits":        {waits.IsInVain(now.Add(-time.Second), missing, time.Second), false},
		"its sidecar has been run": {waits.IsInVain(now, returned, time.Second), false},
		"it is listed again":       {waits.IsInVain(now, listedAgain, time.Second), false},
	} {
		if c.got != c.want {
			t.Errorf("%s: waiting is in vain: %t", name, c.got)
		}
	}
	table, other := tableWith(address(3))
	waits.Add(now, table, other, time.Second)
	if len(waits.byKey) != 1 {
		t.Errorf("the entry of a removed instance was kept: %v", waits.byKey)
	}
}

func TestOnlyANewerListShowsThatAnEarlierMemberIsWithdrawn(t *testing.T) {
	for _, c := range []struct {
		started uint64
		listed  time.Duration // after the member went down
		want    facts
	}{{1, time.Second, withdrawn}, {1, -time.Second, unlisted}, {3, time.Second, unlisted}} {
		self := alive(1, "a")
		self.Entry.Started = 2
		lost := alive(2, "b")
		lost.Entry.Started = c.started
		lost.Status = protocol.StatusDown
		lost.Since = now
		roster := &protocol.Roster{Self: self.Entry.ID, Members: []*protocol.Member{self, lost}}
		table := Compare(now, roster, &List{Records: []Record{address(1)}, At: now.Add(c.listed)}, NoRoll)
		if got := table.Named("b").source(); got != c.want {
			t.Errorf("%+v: it is %s", c, describe(got))
		}
	}
}

// The time per member must not grow with their number.
func BenchmarkSelectAllByName(b *testing.B) {
	for _, size := range []int{200, 2000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			roster, s := &protocol.Roster{}, &Selector{}
			for n := range size {
				m := alive(0, fmt.Sprint("a-", n))
				m.Entry.ID = peer.ID{byte(n >> 8), byte(n)}
				roster.Members = append(roster.Members, m)
				s.IDs = append(s.IDs, m.Entry.ID)
			}
			table := Compare(now, roster, &List{}, NoRoll)
			for b.Loop() {
				table.Select(now, s)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*size), "ns/member")
		})
	}
}
