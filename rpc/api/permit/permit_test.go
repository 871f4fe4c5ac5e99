package permit

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRules(t *testing.T) {
	for name, c := range map[string]struct {
		rules           []Rule
		allowed, denied string // "serve UID NAME", "call UID NAME" or "from NODE NAME"
	}{
		"no rules": {nil, "serve 1 a, call 1 a, from b a", ""},
		"only uid 1000 may serve and call payments.*": {
			[]Rule{{Name: "payments.*", ServeUIDs: []int{1000}, CallUIDs: []int{1000}}},
			"serve 1000 payments.pay, call 1000 payments.pay, serve 1 payments, call 1 other, from x payments.pay",
			"serve 1 payments.pay, call 0 payments.pay, serve 1 payments.",
		},
		"other teams may call but not serve": {
			[]Rule{{Name: "*", ServeUIDs: []int{1000}}},
			"serve 1000 a, call 1 a, from x a, serve 1 starling.x", "serve 1 a, serve 1 a/b",
		},
		"the node batch-* may not call payments.*": {
			[]Rule{{Name: "payments.*", DenyNodes: []string{"batch-*"}}},
			"from web payments.pay, from batch payments.pay, from batch-1 other, from batch-1 starling.ping, call 1 payments.pay", "from batch-1 payments.pay",
		},
		"only some nodes, with an exception": {
			[]Rule{{Name: "a", CallNodes: []string{"web-*", "x"}, DenyNodes: []string{"web-9"}}},
			"from web-1 a, from x a, from y ab", "from web-9 a, from xx a, from y a",
		},
		"the first rule with the list counts": {
			[]Rule{{Name: "a.b", CallUIDs: []int{1}}, {Name: "a.*", ServeUIDs: []int{2}, CallUIDs: []int{2}}, {Name: "*", ServeUIDs: []int{}}},
			"call 1 a.b, serve 2 a.b, call 2 a.c, call 3 x", "call 2 a.b, serve 1 a.b, call 1 a.c, serve 2 x",
		},
	} {
		denials := 0
		p := New(c.rules, func(*Denied) { denials++ })
		for _, list := range []struct {
			text string
			deny bool
		}{{c.allowed, false}, {c.denied, true}} {
			for try := range strings.SplitSeq(list.text, ", ") {
				if f := strings.Fields(try); len(f) == 3 {
					before := denials
					if d := attempt(p, f[0], f[1], f[2]); (d != nil) != list.deny || denials-before != map[bool]int{true: 1}[list.deny] {
						t.Errorf("%s: %s: %v", name, try, d)
					}
				}
			}
		}
	}
}

func attempt(p *Policy, action, who, name string) *Denied {
	uid := map[string]uint32{"0": 0, "1": 1, "2": 2, "3": 3, "1000": 1000}[who]
	switch action {
	case "serve":
		return p.Serve(uid, name)
	case "call":
		return p.Call(uid, name)
	default:
		return p.CallFrom(who, true, name)
	}
}

func TestEachDenialHasTheWordsThatReleasedCallersRead(t *testing.T) {
	p := New([]Rule{{Name: "x", CallUIDs: []int{}, CallNodes: []string{"web"}}}, func(*Denied) {})
	for _, d := range []*Denied{p.Call(1, "x"), p.CallFrom("batch", true, "x"), p.CallFrom("web", false, "x")} {
		if !strings.Contains(d.Error(), "because of api.rules") {
			t.Errorf("no caller recognizes %q", d)
		}
	}
}

func TestADenialNamesTheRuleAndTheRemedy(t *testing.T) {
	p := New([]Rule{{Name: "x", CallUIDs: []int{}}, {Name: "*", ServeUIDs: []int{7}}}, func(*Denied) {})
	const want = "uid 8 may not serve a, because of api.rules[1]; use another name, or add the user to its serve_uids"
	if d := p.Serve(8, "a"); d == nil || d.Error() != want {
		t.Errorf("got %v, want %s", d, want)
	}
}

func TestAClaimedNameIsNotEnoughForARuleAboutNodes(t *testing.T) {
	p := New([]Rule{{Name: "a", CallNodes: []string{"web"}}}, func(*Denied) {})
	if d := p.CallFrom("web", false, "a"); d == nil || !strings.Contains(d.Error(), "use the same api.rules on all nodes") {
		t.Errorf("a call through another node: %v", d)
	}
	if d := p.CallFrom("web", false, "b"); d != nil || !p.ConcernsNodes("a") || p.ConcernsNodes("b") {
		t.Errorf("a method without a rule: %v", d)
	}
}

func TestCheckFindsMistakes(t *testing.T) {
	uids, nodes := []int{1}, []string{"a"}
	for _, c := range []struct {
		want  string // empty: correct
		rules []Rule
	}{
		{"", []Rule{{Name: "a", CallUIDs: uids, CallNodes: nodes}, {Name: "a*", CallUIDs: uids}, {Name: "*", ServeUIDs: []int{}, DenyNodes: []string{"*"}}}},
		{"required", []Rule{{CallUIDs: uids}}},
		{"only at the end", []Rule{{Name: "*.pay", CallUIDs: uids}}},
		{"belong to the sidecar", []Rule{{Name: "starling.*", CallUIDs: uids}}},
		{"must not begin with /", []Rule{{Name: "/a", CallUIDs: uids}}},
		{"has no effect; set serve_uids", []Rule{{Name: "a"}}},
		{"-1 is not a user ID", []Rule{{Name: "a", ServeUIDs: []int{-1}}}},
		{`"*-1" must be the name of a node`, []Rule{{Name: "a", CallNodes: []string{"*-1"}}}},
		{"api.rules[1].call_uids has no effect, because api.rules[0] (a*)", []Rule{{Name: "a*", CallUIDs: uids}, {Name: "a.b", CallUIDs: uids}}},
		{"api.rules[1].deny_nodes has no effect, because api.rules[0] (*)", []Rule{{Name: "*", CallNodes: nodes}, {Name: "*", DenyNodes: nodes}}},
	} {
		got := Check(c.rules, true)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Key+" "+got[0].What, c.want)) {
			t.Errorf("%+v: %+v, want %q", c.rules, got, c.want)
		}
	}
	if got := Check([]Rule{{Name: "a", CallNodes: nodes}}, false); len(got) != 1 || !strings.Contains(got[0].What, "per_node") {
		t.Errorf("names that are not proved: %+v", got)
	}
}

func TestTheAuditLogIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		p := New([]Rule{{Name: "*", CallUIDs: []int{}}}, Log(slog.New(slog.NewTextHandler(&log, nil))))
		for range 1000 {
			p.Call(5, "a")
		}
		time.Sleep(time.Second)
		p.Call(5, "a")
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		const want = `msg="denied by a rule" who="uid 5" action=call name=a rule=api.rules[0] omitted=990`
		if len(lines) != linesPerSecond+1 || !strings.HasSuffix(lines[linesPerSecond], want) {
			t.Errorf("%d lines, the last one is %s", len(lines), lines[len(lines)-1])
		}
	})
}
