package health

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestFindings(t *testing.T) {
	now := time.Date(2027, 5, 1, 12, 0, 0, 0, time.UTC)
	day := 24 * time.Hour
	certificate := func(from, ends time.Duration) func(*Facts) {
		return func(f *Facts) { f.CertificateFrom, f.CertificateEnds = now.Add(from), now.Add(ends) }
	}
	clocks := func(ahead ...time.Duration) func(*Facts) {
		return func(f *Facts) {
			for i, a := range ahead {
				f.Clocks = append(f.Clocks, Clock{Name: "node-" + string(rune('2'+i)), Ahead: a})
			}
		}
	}
	for _, c := range []struct {
		name   string
		change func(*Facts)
		want   string // part of what is not OK; empty: all is well
	}{
		{"all is well", func(*Facts) {}, ""},
		{"a certificate for a year", certificate(-300*day, 65*day), ""},
		{"a certificate that ends soon", certificate(-300*day, 29*day), "expires in 29 days"},
		{"a certificate that has expired", certificate(-300*day, -time.Hour), "expired on 2027-05-01T11"},
		{"a certificate of an hour, just renewed", certificate(-time.Minute, 59*time.Minute), ""},
		{"a certificate of an hour that was not renewed", certificate(-57*time.Minute, 3*time.Minute), "expires in 3 minutes"},
		{"a fresh certificate of 8 days", certificate(0, 8*day), ""},
		{"a certificate of 30 days before its last third", certificate(-19*day, 11*day), ""},
		{"a certificate of 30 days in its last third", certificate(-21*day, 9*day), "expires in 9 days"},
		{"a fresh certificate whose authority ends soon", func(f *Facts) {
			certificate(0, 20*day)(f)
			f.AuthorityEnds = now.Add(29 * day)
		}, "its authority expires on 2027-05-30"},
		{"a certificate from the future", certificate(day, 100*day), "not valid before"},
		{"clocks that differ a little", clocks(time.Second, -40*time.Second), ""},
		{"this clock is wrong", clocks(3*time.Hour, 3*time.Hour, 3*time.Hour), "this machine is 3 hours behind"},
		{"another clock is wrong", clocks(0, -2*365*day, 0), "node-3 is 2 years behind"},
		{"one of two clocks is wrong", clocks(3 * time.Hour), "node-2 is 3 hours ahead"},
		{"a board without a battery", func(f *Facts) { f.Now = time.Unix(100, 0) }, "shows 1970-01-01"},
		{"an unreachable member", func(f *Facts) { f.Nodes[1].UnreachedBy = []string{"node-1"} }, "cannot connect to node-2 at 10.0.0.2:7827"},
		{"this node is unreachable", func(f *Facts) { f.Nodes[0].UnreachedBy = []string{"node-2", "node-3"} }, "node-2, node-3 cannot connect to this node"},
		{"one address for two members", func(f *Facts) { f.Nodes[1].Addrs = f.Nodes[0].Addrs }, "node-1, node-2 all advertise 10.0.0.1:7827"},
		{"injected faults", func(f *Facts) { f.Faults = []string{"cut node-2 (ends in 9s)", "a", "b", "c"} }, "cut node-2 (ends in 9s), a, b and 1 more"},
		{"another version is no problem", func(f *Facts) { f.Version = "v0.5.0" }, ""},
		{"a hostile peer", func(f *Facts) {
			f.Violations = []Violations{{"old", "10.0.0.8", 1, "x", now.Add(-time.Hour)}, {"mallory", "10.0.0.7", 12, "bad_signature", now.Add(-time.Second)}}
		}, "mallory at 10.0.0.7 sent 12 invalid messages (bad_signature), the last one 1s ago"},
		{"a few delays", func(f *Facts) { f.Delays, f.Throttled = 5, 5 }, ""},
		{"a busy machine", func(f *Facts) { f.Delays = 60 }, "long delays in the last minute: 60"},
		{"a low CPU limit", func(f *Facts) { f.Delays, f.Throttled = 60, 300 }, "the CPU limit of its container throttled it 300 times"},
		{"a cache file", func(f *Facts) { f.CacheFile = "/data/contacts" }, ""},
		{"a full disk", func(f *Facts) { f.CacheFile, f.CacheError = "/data/contacts", "write /data/x: no space left on device" }, "no space left"},
		{"some late replies of many", func(f *Facts) { f.Overdue, f.Served = 10, 1000 }, ""},
		{"a slow application", func(f *Facts) { f.Overdue, f.Served, f.LastOverdue = 12, 100, "m of the application a" }, "12 requests had no reply before their deadline in the last minute, the last one for m"},
		{"a silent node in a state group", func(f *Facts) { f.Groups = []Group{{Name: "shop", Nodes: 2, Silent: []string{"web-2"}}} }, "30s or more: web-2"},
		{"too many deleted keys", func(f *Facts) {
			f.Deleted = []protocol.SharedDeleted{{Bucket: "rate", Keys: 9, Bytes: 4000, Full: true}}
		}, "new keys are refused in rate"},
		{"too many entries", func(f *Facts) { f.StateFull = true }, "entries of other nodes are missing"},
		{"a rejected node is only noted", func(f *Facts) {
			f.Strangers = []Stranger{{Host: "10.0.0.9", Cause: "key", Count: 1, Last: now}}
		}, ""},
		{"members that went down one after the other", func(f *Facts) { f.Down = []Down{{"node-4", now.Add(-time.Minute)}, {"node-5", now}} }, ""},
		{"a partition", func(f *Facts) {
			f.Down = []Down{{"node-6", now.Add(-3 * time.Second)}, {"node-4", now.Add(-time.Minute)}, {"node-5", now.Add(-9 * time.Second)}}
		}, "2 of 6 members went down together 3s ago: node-5, node-6"},
		{"an old partition is only noted", func(f *Facts) {
			f.Down = []Down{{"node-4", now.Add(-time.Hour / 2)}, {"node-5", now.Add(-time.Hour / 2)}}
		}, ""},
		{"changes on both sides of a partition", func(f *Facts) { f.Conflicts, f.PartitionEnded = 3, now.Add(-time.Minute) }, "from both sides of the partition that ended 1m0s ago: 3"},
		{"changes that nodes still exchange", func(f *Facts) { f.Conflicts, f.PartitionEnded = 1, now.Add(-time.Second) }, ""},
		{"changes on both sides of an old partition are only noted", func(f *Facts) { f.Conflicts, f.PartitionEnded = 3, now.Add(-6*time.Minute) }, ""},
		{"not joined", func(f *Facts) { f.Links, f.Members, f.Contacts = 0, 1, several(1, Rejected) }, "10.0.0.2:7827: outcome"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := Facts{Now: now, Self: "node-1", Links: 2, Members: 3, Expect: 1, Nodes: []Node{
				{Name: "node-1", Addrs: []string{"10.0.0.1:7827"}}, {Name: "node-2", Addrs: []string{"10.0.0.2:7827"}}, {Name: "node-3", Addrs: []string{"10.0.0.3:7827"}},
			}}
			c.change(&f)
			var bad []string
			_, findings := Check(f)
			for _, found := range findings {
				if !found.OK {
					bad = append(bad, found.Saw)
					if found.Fix == "" {
						t.Errorf("%q has no remedy", found.Saw)
					}
				}
			}
			switch {
			case c.want == "" && len(bad) > 0, c.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], c.want)):
				t.Errorf("found %q, want %q", bad, c.want)
			}
		})
	}
}

func TestAFindingNamesTheNodesThatHaveTheProblem(t *testing.T) {
	clocks := []Clock{{Name: "b"}, {Name: "c", Ahead: time.Hour}, {Name: "d"}}
	f := Facts{Now: time.Unix(built, 0), Self: "a", Links: 2, Members: 3, Expect: 1, Clocks: clocks, Nodes: []Node{
		{Name: "a", Addrs: []string{"1"}}, {Name: "b", Addrs: []string{"2"}, UnreachedBy: []string{"a"}}, {Name: "c", Addrs: []string{"3"}}, {Name: "d", Addrs: []string{"3"}},
	}}
	got := map[string]string{}
	for _, found := range second(Check(f)) {
		if !found.OK {
			got[found.Name] = strings.Join(found.Nodes, " ")
		}
	}
	if want := map[string]string{CheckClock: "c", CheckReach: "b", CheckAddress: "c d"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func second(_ Status, findings []Finding) []Finding { return findings }

func TestTheEntriesAreNotReportedAsSavedBesideAProblemOfTheirFolder(t *testing.T) {
	saved := Saved{Folder: "/data/state/"}
	for trouble, want := range map[string]int{"/data/state/members": 0, "/data/statement": 1, "": 1} {
		if got := saved.written([]string{trouble}); len(got) != want {
			t.Errorf("beside %q: %+v", trouble, got)
		}
	}
}

func TestANodeWithoutAnAddressNeverBecomesReadyAndSaysWhy(t *testing.T) {
	f := Facts{Up: time.Hour, Members: 1, NoAddress: "no address in the subnet"}
	for f.Links = range 2 {
		f.WasReady = f.Links > 0
		status, findings := Check(f)
		findings = slices.DeleteFunc(findings, func(c Finding) bool { return c.OK || c.Saw != f.NoAddress })
		if status.Ready != f.WasReady || len(findings) != 1 {
			t.Errorf("%d links: %+v, %+v", f.Links, status, findings)
		}
	}
}

func TestATruncatedResponseIsANote(t *testing.T) {
	found := discovery.Snapshot{Sources: []discovery.Health{{Source: "dns", Truncated: true}}}
	status, findings := Check(Facts{Sources: sourcesOf(found)})
	isNote := func(f Finding) bool { return f.OK && f.Fix != "" && strings.Contains(f.Saw, "truncated") }
	if !status.Ready || !slices.ContainsFunc(findings, isNote) {
		t.Errorf("%+v, %+v", status, findings)
	}
}

func TestAMachineWithoutAnInterfaceBlamesNoFirewall(t *testing.T) {
	for addr, want := range map[string]string{"10.0.0.2:7827": noInterface.Fix, "127.0.0.2:7827": "check firewalls"} {
		silent := Contact{Addr: addr, Outcome: Absent, Means: "no response", Fix: "check firewalls"}
		f := Facts{Up: time.Hour, Members: 1, Contacts: []Contact{silent}, HasOnlyLoopback: true}
		f.Now = time.Now()

		_, findings := Check(f)

		findings = slices.DeleteFunc(findings, func(c Finding) bool { return c.OK })
		if len(findings) != 1 || findings[0].Fix != want {
			t.Errorf("with the contact %s, the problems are %+v, want one with the fix %q", addr, findings, want)
		}
	}
}
