package dns

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/discovery"
)

const (
	firstSRV  = "_one._tcp.example."
	secondSRV = "_two._tcp.example."
	webRecord = "1 1 7000 web.example."
)

// sharedTarget returns a source with two SRV names and a host name. Only the first has a record, with two addresses.
func sharedTarget(t *testing.T) (*server, *DNS) {
	t.Helper()
	s := newServer(t)
	s.set(firstSRV, "SRV", webRecord)
	s.set("web.example.", "A", "10.0.0.1", "10.0.0.2")
	s.set("db.example.", "A", "10.0.0.9")
	cfg := testConfig(s)
	cfg.Names = []string{firstSRV, secondSRV, "seeds.example."}
	return s, mustNew(t, cfg)
}

func TestEachAddressOfATargetIsANodeOnlyIfTheSourceHasOneSRVRecord(t *testing.T) {
	const split, whole = "10.0.0.1:7000 10.0.0.2:7000", "10.0.0.1:7000+10.0.0.2:7000"
	for name, c := range map[string]struct {
		edit func(*server)
		want string
	}{
		"one record":           {func(*server) {}, split},
		"it has a second name": {func(s *server) { s.set(secondSRV, "SRV", webRecord) }, split},
		"IPv6": {func(s *server) {
			s.set("web.example.", "A")
			s.set("web.example.", "AAAA", "fd00::1", "fd00::2")
		}, "[fd00::1]:7000 [fd00::2]:7000"},
		"one address of each version": {func(s *server) {
			s.set("web.example.", "A", "10.0.0.1")
			s.set("web.example.", "AAAA", "fd00::1")
		}, "10.0.0.1:7000+[fd00::1]:7000"},
		"another port": {
			func(s *server) { s.set(firstSRV, "SRV", webRecord, "1 1 7001 web.example.") },
			whole + " 10.0.0.1:7001+10.0.0.2:7001",
		},
		"a record under another name": {
			func(s *server) { s.set(secondSRV, "SRV", "1 1 7000 db.example.") }, whole + " 10.0.0.9:7000",
		},
		"a record without an address": {func(s *server) { s.set(secondSRV, "SRV", "1 1 7000 gone.example.") }, whole},
	} {
		t.Run(name, func(t *testing.T) {
			s, d := sharedTarget(t)
			c.edit(s)
			wantResult(t, d, "complete", c.want, "")
		})
	}
}

func TestTheAddressesOfASoleTargetAreListedLikeARecords(t *testing.T) {
	s, d := sharedTarget(t)

	list, _ := d.queryAll(t.Context()).Seen.(discovery.Complete)
	isFirst := func(c discovery.Candidate) bool { return c.Key == "10.0.0.1:7000" && c.Host == "web.example" }
	if !slices.ContainsFunc(list.Candidates, isFirst) || len(list.Hosts) > 0 {
		t.Errorf("got %+v, want addresses as keys, and no entry that a node could take for its own", list)
	}

	s.edit(func() { s.noGlue = true })
	s.set("web.example.", "A", ips(200)...)
	s.setTCPDown(true)
	if part, _ := d.queryAll(t.Context()).Seen.(discovery.Partial); !part.Truncated {
		t.Error("a truncated response for the target counts as all of its addresses")
	}
}

func TestAFailingNameDoesNotChangeHowASoleTargetCounts(t *testing.T) {
	_, d := sharedTarget(t)
	working := d.client

	d.client = failsFor{working, secondSRV} // it may have more records
	wantResult(t, d, "complete", "10.0.0.1:7000+10.0.0.2:7000", "broken zone")
	d.client = failsFor{working, "seeds.example."} // it is not queried for SRV records
	wantResult(t, d, "complete", "10.0.0.1:7000 10.0.0.2:7000", "broken zone")
	d.client = failsFor{working, secondSRV}
	wantResult(t, d, "complete", "10.0.0.1:7000 10.0.0.2:7000", "broken zone")
}

func TestASoleTargetIsOnlyAsCompleteAsItsResponses(t *testing.T) {
	const nodes = " 10.0.0.1:1 10.0.0.2:1"
	record, two := targetsOf(0, "b"), addressesOf(0, "10.0.0.1", "10.0.0.2")
	wantRounds(t, map[string]roundCase{
		"IPv6 fails": {"_a.", zone{"_a. SRV": record, "b. A": two, "b. AAAA": failure}, nil, "complete" + nodes + " failed"},
		"one of all servers fails for the target": {
			"_a.", zone{"_a. SRV": record, "b. A 1": two, "b. A 2": failure}, allServers, "partial" + nodes + " failed",
		},
		"one of all servers fails for the record": {
			"_a.", zone{"_a. SRV 1": record, "_a. SRV 2": failure, "b. A": two}, allServers, "partial" + nodes + " failed",
		},
		"the record is truncated": {"_a.", zone{"_a. SRV": truncated(record), "b. A": two}, nil, "sample" + nodes},
	})
}
