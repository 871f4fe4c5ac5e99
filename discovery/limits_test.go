package discovery

import (
	"fmt"
	"slices"
	"testing"
)

func TestTheSkippedEntriesOfASourceAreLimited(t *testing.T) {
	f := newFixture(t, sourceWith(""))

	f.r.observe(f.now, 0, Complete{Candidates: []Candidate{{Key: "invalid"}}, Skipped: make([]Skipped, 2*skippedMax)})

	if h := f.r.health(f.now)[0]; len(h.Skipped) != skippedMax || h.Rejected != 1 {
		t.Errorf("%d are skipped and %d rejected, want %d and 1", len(h.Skipped), h.Rejected, skippedMax)
	}
}

func TestTheLocalAddressesAreValidDistinctAndLimited(t *testing.T) {
	f := newFixture(t)
	f.r.up("self", []string{"nonsense", addr("self")})
	f.r.own("nonsense")
	f.r.own(addr("self"))
	if got := f.r.cfg.SelfAddrs; !slices.Equal(got, []string{addr("self")}) {
		t.Errorf("the node has the addresses %q, want its one", got)
	}

	for n := range 3 * addrsMax {
		f.r.own(addr(fmt.Sprint("own", n)))
	}

	if got := len(f.r.cfg.SelfAddrs); got != 2*addrsMax {
		t.Errorf("the node has %d addresses, want %d", got, 2*addrsMax)
	}
}

func TestTheFormerAddressesOfAKeyAreLimited(t *testing.T) {
	f := newFixture(t, sourceWith(""))

	for n := range 2 * addrsMax {
		f.up(fmt.Sprint("n", n))
		f.partial(0, fmt.Sprint("a@n", n))
	}

	if got := len(f.contacts()); got != 1+addrsMax {
		t.Errorf("got %d contacts, want the key and %d former addresses", got, addrsMax)
	}
}

func TestOnlyALimitedNumberOfRealResponsesIsRemembered(t *testing.T) {
	f := newFixture(t)
	f.r.cfg.CandidatesMax = 2
	f.r.dialed(f.now, "nonsense", "node", nil, 0)
	f.r.dialed(f.now, addr("a"), "", nil, 0)
	f.r.dialed(f.now, addr("b"), "node", ErrLedBack, 0)
	if len(f.r.responders) > 0 {
		t.Errorf("got the responses %v, want none", f.r.responders)
	}

	for n := range 10 {
		f.r.dialed(f.now, addr(fmt.Sprint(n)), "node", nil, 0)
	}

	if got := len(f.r.responders); got != 4 {
		t.Errorf("got %d responses, want two for each possible candidate", got)
	}
}
