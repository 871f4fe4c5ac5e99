package dns

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestMain(m *testing.M) {
	code, done, err := runInNamespace()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if done {
		os.Exit(code)
	}
	if netns.Isolated() {
		os.Exit(m.Run()) // these tests start no sidecar, so they do not need the binary
	}
	clustertest.Main(m)
}

const (
	grace = 2 * time.Second
	look  = 2 * time.Second // until the next result: an interval of at most 1.2 s, and the duration of the query
	// mended is the time until a source that has failed for three grace periods is queried again.
	mended = 10 * time.Second
)

// lasts is the duration of a failure. It is long enough to remove all nodes if a failure could remove them.
const lasts = 3 * grace

func TestSERVFAILLosesNoNode(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	good := func(s *server) string { return s.file(zone(1, 1, pods(hosts(20)...)...)) }
	s := newServer(t, first+":"+port)
	s.serve(good(s))
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(20)...))

	s.serve(always("SERVFAIL"))
	w.awaitFailing(lasts, "SERVFAIL")
	w.awaitContacts(0, at(hosts(20)...))
	s.serve(good(s))
	w.awaitState(discovery.StateOK, mended)
	w.awaitContacts(look, at(hosts(20)...))
}

func TestASingleNXDOMAINLosesNoNode(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	good := func(s *server) string { return s.file(zone(1, 1, pods(hosts(20)...)...)) }
	s := newServer(t, first+":"+port)
	s.serve(good(s))
	const grace = 10 * time.Second // longer than one NXDOMAIN takes on the busiest machine
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(20)...))

	s.serve(always("NXDOMAIN"))
	w.awaitState(discovery.StateSuspicious, look)
	t.Log(w.health().HeldWhy)
	w.awaitContacts(0, at(hosts(20)...))
	s.serve(good(s))
	w.awaitState(discovery.StateOK, look)
	w.awaitResults(2, 2*look)
	w.awaitContacts(0, at(hosts(20)...))
}

func TestAPermanentNXDOMAINLosesNoLiveMember(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	s := newServer(t, first+":"+port)
	s.serve(s.file(zone(1, 1, pods(hosts(20)...)...)))
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(20)...))
	alive := at(hosts(20)...)[:15]
	w.alive(alive)

	s.serve(always("NXDOMAIN"))
	w.gone(at(hosts(20)...)[15:]...)
	// A confirmed result withdraws all nodes, but live members stay contacts.
	w.awaitContacts(3*grace, alive)
	w.awaitResults(4, 4*look)
	w.awaitContacts(0, alive)
}

func TestASingleEmptyResponseLosesNoNode(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	s := newBIND(t, second+":"+port, zone(1, 1, pods(hosts(20)...)...))
	const grace = 10 * time.Second
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(20)...))

	s.update("update delete pods."+origin+" A", "update add pods."+origin+" 1 TXT empty") // NOERROR without an address
	w.awaitState(discovery.StateSuspicious, look)
	if r, err := s.ask("pods."+origin, dns.TypeA, ""); err != nil || r.Rcode != dns.RcodeSuccess || len(r.Answer) != 0 {
		t.Fatalf("the server must return no address, but it returned %v, %v", r, err)
	}
	w.awaitContacts(0, at(hosts(20)...))
	var back []string
	for _, h := range hosts(20) {
		back = append(back, "update add pods."+origin+" 1 A "+h)
	}
	s.update(back...)
	w.awaitState(discovery.StateOK, look)
	w.awaitContacts(0, at(hosts(20)...))
}

func TestAKilledOrFrozenServerLosesNoNode(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	s := newBIND(t, second+":"+port, zone(1, 1, pods(hosts(20)...)...))
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(20)...))

	s.kill()
	w.awaitFailing(lasts, "refused")
	w.awaitContacts(0, at(hosts(20)...))
	s.start()
	w.awaitState(discovery.StateOK, mended)

	s.freeze()
	w.awaitFailing(lasts, "timeout")
	w.awaitContacts(0, at(hosts(20)...))
	s.thaw()
	w.awaitState(discovery.StateOK, mended)
	w.awaitContacts(look, at(hosts(20)...))
}

func TestChangesAreFoundWhileOneOfTwoServersFails(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	one := newCoreDNS(t, first+":"+port, always("SERVFAIL"))
	two := newBIND(t, second+":"+port, zone(1, 1, pods(hosts(19)...)...))
	w := discover(t, config(one, two), grace)
	w.awaitContacts(look, at(hosts(19)...))

	two.update("update add pods." + origin + " 1 A " + hosts(20)[19])
	w.awaitContacts(look, at(hosts(20)...))
	one.freeze() // each query has to wait for the timeout
	w.awaitResults(3, 3*look)
	one.kill()
	w.awaitResults(3, 3*look)
	one.serve(always("NXDOMAIN")) // the other server still has the addresses
	w.awaitResults(3, 3*look)
	if h := w.health(); h.State != discovery.StateOK || len(h.Failures) > 0 && h.Failures["unavailable"]+h.Failures["timeout"] > 0 {
		t.Errorf("the source is %s, with failures %v", h.State, h.Failures)
	}
	two.kill() // one server responds NXDOMAIN, and the other does not respond
	w.awaitFailing(lasts, "refused")
	w.awaitContacts(0, at(hosts(20)...))
}

func TestDroppedAndTruncatedResponsesLoseNoNode(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	// These are the addresses that the plugin erratic returns for every name.
	erratic := []string{"192.0.2.53:" + podPort, "[2001:db8::53]:" + podPort}
	s := newCoreDNS(t, first+":"+port, "erratic {\n  drop 3\n  truncate 1\n }")
	w := discover(t, config(s), grace)
	w.awaitContacts(5*look, erratic)
	w.continueFor(lasts)
	w.awaitContacts(0, erratic)
	h := w.health()
	t.Logf("%d results, failures: %v", h.Observations, h.Failures)
	if h.Observations == 0 {
		t.Error("no query was successful")
	}
}
