package discovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// fixture is a registry with a fake clock.
type fixture struct {
	t   *testing.T
	now time.Time
	r   *registry
}

func newFixture(t *testing.T, sources ...Source) *fixture {
	cfg := Default()
	cfg.Self, cfg.SelfAddrs = "self", []string{addr("self")}
	return &fixture{t: t, now: time.Unix(1e9, 0), r: newRegistry(cfg, sources)}
}

func sourceWith(removal Removal) Source { return Source{Name: "src", Removal: removal} }

// addr returns a different address for each name.
func addr(name string) string {
	n := 0
	for _, c := range name {
		n = n*31 + int(c)
	}
	return fmt.Sprintf("10.%d.%d.%d:7000", n>>16&255, n>>8&255, n&255)
}

// peers returns candidates for names. The candidate "a" has the key a and the address of a; "a@b" has the key a and the address of b.
func peers(names string) (cands []Candidate) {
	for name := range strings.FieldsSeq(names) {
		key, at, moved := strings.Cut(name, "@")
		if !moved {
			at = key
		}
		cands = append(cands, Candidate{Key: key, Addrs: []string{addr(at)}})
	}
	return cands
}

func (f *fixture) complete(s int, names string) {
	f.r.observe(f.now, s, Complete{Candidates: peers(names)})
}
func (f *fixture) partial(s int, names string) {
	f.r.observe(f.now, s, Partial{Candidates: peers(names)})
}
func (f *fixture) fail(s int) { f.r.fail(f.now, s, errors.New("SERVFAIL")) }

func (f *fixture) pass(d time.Duration) {
	f.now = f.now.Add(d)
	f.r.tick(f.now)
}

// repeat makes source s return the same complete result every 5 s for the duration d.
func (f *fixture) repeat(s int, names string, d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.complete(s, names)
		f.pass(5 * time.Second)
	}
}

func (f *fixture) up(names string) {
	for name := range strings.FieldsSeq(names) {
		f.r.up("node-"+name, []string{addr(name)})
	}
}

func (f *fixture) down(name string) { f.r.end(f.now, "node-"+name, wentDown); f.pass(0) }
func (f *fixture) left(name string) { f.r.end(f.now, "node-"+name, hasLeft); f.pass(0) }

func (f *fixture) contacts() []Contact { return f.r.contacts(f.now) }

func (f *fixture) contactKeys() string {
	var keys []string
	for _, c := range f.contacts() {
		keys = append(keys, c.Key)
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func (f *fixture) want(keys string) {
	f.t.Helper()
	if got := f.contactKeys(); got != keys {
		f.t.Errorf("contacts are %q, want %q", got, keys)
	}
}

func (f *fixture) wantUse(key string, use Use) {
	f.t.Helper()
	for _, e := range f.r.snapshot(f.now).Candidates {
		if e.Key == key {
			if e.Use != use || e.Why == "" {
				f.t.Errorf("%s is %s (%s), want %s", key, e.Use, e.Why, use)
			}
			return
		}
	}
	f.t.Errorf("%s is unknown, want %s", key, use)
}

const hour = time.Hour

func TestAFailureWithdrawsNothing(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b c")
	for range 20 {
		f.fail(0)
		f.pass(time.Minute)
	}
	f.want("a b c")
}

func TestAPartialResultWithdrawsNothing(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b c")
	for range 20 {
		f.partial(0, "d")
		f.pass(time.Minute)
	}
	f.want("a b c d")
}

func TestACandidateIsForgottenWhenItIsWithdrawnAndNoMemberUsesIt(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b c")
	f.up("a b c")
	f.repeat(0, "a b", hour)
	f.want("a b c") // withdrawn, but alive
	f.down("c")
	f.want("a b")

	f.down("b")
	f.repeat(0, "a b", hour)
	f.want("a b") // down, but still listed
}

func TestAWithdrawnCandidateStaysForTheGracePeriod(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b c")
	f.complete(0, "a b")
	f.pass(29 * time.Second)
	f.want("a b c")
	f.pass(time.Second)
	f.want("a b")
}

func TestACandidateStaysWhileOneSourceListsIt(t *testing.T) {
	f := newFixture(t, Source{Name: "one"}, Source{Name: "two"})
	f.complete(0, "a b")
	f.complete(1, "a b")
	f.repeat(0, "a", hour)
	f.want("a b")
	f.repeat(1, "a", time.Minute)
	f.want("a")
}

func TestRemovalSettings(t *testing.T) {
	for removal, want := range map[Removal]string{RemoveTwoSignal: "a b", RemoveNever: "a b", RemoveSource: "a"} {
		f := newFixture(t, sourceWith(removal))
		f.complete(0, "a b")
		f.up("a b")
		f.repeat(0, "a", hour)
		f.want(want)
	}
	f := newFixture(t, sourceWith(RemoveNever))
	f.complete(0, "a b")
	f.repeat(0, "a", hour)
	f.want("a b")
}

func TestAnEmptyResultMustBeConfirmed(t *testing.T) {
	f := newFixture(t, sourceWith(RemoveSource))
	f.complete(0, "a b c")
	f.complete(0, "")
	f.complete(0, "")
	f.complete(0, "")
	f.complete(0, "") // results in quick succession count as one
	f.pass(hour)
	f.want("a b c")
	if s := f.r.snapshot(f.now).Sources[0]; s.State != StateSuspicious || s.Held != 3 {
		t.Errorf("source is %s and holds %d, want suspicious and 3", s.State, s.Held)
	}
	f.complete(0, "") // one confirmation, although it is late
	f.pass(0)
	f.want("a b c")
	f.complete(0, "a b c") // the empty result was temporary
	for range 3 {
		f.complete(0, "")
		f.pass(10 * time.Second)
	}
	f.want("a b c")
	f.complete(0, "")
	f.pass(0)
	f.want("")
}

func TestAFailureResetsTheConfirmations(t *testing.T) {
	f := newFixture(t, sourceWith(RemoveSource))
	f.complete(0, "a")
	for range 50 {
		f.complete(0, "")
		f.pass(10 * time.Second)
		f.complete(0, "")
		f.pass(10 * time.Second)
		f.fail(0)
		f.pass(10 * time.Second)
	}
	f.want("a")
}

func TestTheLossOfMoreThanHalfOfTheLiveMembersMustBeConfirmed(t *testing.T) {
	f := newFixture(t, sourceWith(RemoveSource))
	f.complete(0, "a b c d e")
	f.up("a b c d")
	f.complete(0, "a f") // e is not alive, so three of four live members are missing
	f.pass(hour)
	f.want("a b c d e f") // a new candidate is a contact at once
	f.repeat(0, "a f", time.Minute)
	f.want("a f")

	f = newFixture(t, sourceWith(RemoveSource))
	f.complete(0, "a b c d")
	f.up("a b c d")
	f.complete(0, "a b") // half is not suspicious
	f.pass(time.Minute)
	f.want("a b")
}

func TestASuspiciousResultCausesQueries(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a")
	f.complete(0, "")
	queries := 0
	for range 32 {
		f.now = f.now.Add(time.Second)
		queries += len(f.r.tick(f.now))
	}
	if queries != 4 {
		t.Errorf("%d queries in the grace period, want 4", queries)
	}
	if d := f.r.deadline(f.now); d.IsZero() {
		t.Error("no deadline although a result is suspicious")
	}
}

func TestADeltaWithdrawsTheCandidatesThatItNames(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.r.observe(f.now, 0, Delta{Upserts: peers("a b c")})
	f.r.observe(f.now, 0, Delta{Withdrawn: []string{"a", "b", "unknown"}})
	f.pass(time.Minute)
	f.want("c")
}

func TestTheTimeOfAFailureDoesNotCountForTheExpiry(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	cands := peers("a")
	cands[0].Expires = f.now.Add(time.Minute)
	f.r.observe(f.now, 0, Partial{Candidates: cands})
	f.pass(50 * time.Second)
	f.fail(0)
	f.pass(hour)
	f.want("a")
	f.partial(0, "b")
	f.pass(9 * time.Second)
	if e := f.r.snapshot(f.now).Find(addr("a"))[0].Evidence[0]; !e.Withdrawn.IsZero() {
		t.Error("the candidate has expired during the failure")
	}
	f.pass(time.Second)
	f.pass(29 * time.Second)
	f.want("a b")
	f.pass(time.Second)
	f.want("b")
}

func TestACandidateThatExpiresDuringALongPauseStaysForTheGracePeriod(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	cands := peers("a")
	cands[0].Expires = f.now.Add(time.Minute)
	f.r.observe(f.now, 0, Partial{Candidates: cands})
	f.pass(24 * hour) // this process was stopped
	f.want("a")
}

func TestAPodThatIsReplacedUnderItsNameIsAContactAtOnce(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "pod-0")
	f.up("pod-0")
	f.left("pod-0")
	f.wantUse("pod-0", UseLeft)
	f.complete(0, "pod-0@new")
	f.wantUse("pod-0", UseContact)
	if c := f.contacts(); len(c) != 1 || c[0].Addrs[0] != addr("new") || len(c[0].Addrs) != 1 {
		t.Errorf("contacts are %v, want only the new address", c)
	}
}

func TestALiveMemberStaysAContactWhenItsNameMovesToAnotherAddress(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "pod-0@x")
	f.up("x")
	f.complete(0, "pod-0@y") // the source is wrong, or another node has the name now
	f.repeat(0, "pod-0@y", hour)
	f.want(addr("x") + " pod-0")
	f.down("x")
	f.want("pod-0")
}

func TestASourceWithoutThisNodeIsReportedAfterAMinute(t *testing.T) {
	f := newFixture(t, Source{Name: "all"}, Source{Name: "seeds", SelfOptional: true})
	missing := func() bool {
		s := f.r.snapshot(f.now).Sources
		if s[1].SelfMissing {
			t.Error("reported for a source that does not have to list this node")
		}
		return s[0].SelfMissing
	}
	f.complete(0, "a b")
	f.complete(1, "a b")
	f.pass(59 * time.Second)
	if missing() {
		t.Error("reported too early")
	}
	f.pass(time.Second)
	if !missing() {
		t.Error("not reported")
	}
	f.complete(0, "a b self")
	if missing() {
		t.Error("reported although this node is listed")
	}
}

func TestASampleEndsTheFindingThatThisNodeIsMissing(t *testing.T) {
	for _, sample := range []string{"a self", "a b"} {
		f := newFixture(t, Source{Name: "dns"})
		f.complete(0, "")
		f.r.observe(f.now, 0, Partial{Candidates: peers(sample), Sample: true})
		f.pass(selfMissingAfter)
		if f.r.snapshot(f.now).Sources[0].SelfMissing {
			t.Errorf("after the sample %q, the source still seems to lack this node", sample)
		}
	}
}

func TestWhichFailuresMayHideNodes(t *testing.T) {
	notFound := Classed(NotFound, "not found")
	for name, c := range map[string]struct {
		err               error
		alone, withResult bool
	}{
		"no list":       {notFound, false, false},
		"no token":      {Unasked(notFound), true, false},
		"no response":   {Classed(Timeout, "silent"), true, true},
		"program fails": {Unasked(errors.New("exit status 1")), true, true},
	} {
		f := newFixture(t, Source{Name: "failing"}, Source{Name: "other"})
		f.r.fail(f.now, 0, c.err)
		for _, want := range []bool{c.alone, c.withResult} {
			if s := f.r.snapshot(f.now); s.MayHideNodes(s.Sources[0]) != want {
				t.Errorf("%s, while the other source is %s: got %t, want %t", name, s.Sources[1].State, !want, want)
			}
			f.partial(1, "self")
		}
	}
}

func TestCandidatesAndContactsAreLimited(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.r.cfg.CandidatesMax, f.r.cfg.ContactsMax = 3, 2
	f.complete(0, "a b c d e")
	if cs := f.contacts(); len(cs) != 2 || len(f.r.records) != 3 {
		t.Errorf("%d contacts of %d candidates, want 2 of 3", len(cs), len(f.r.records))
	}
	h := f.r.snapshot(f.now).Sources[0]
	if h.Rejected != 2 || len(h.Skipped) != 2 || !strings.Contains(h.Skipped[0].Why, "already 3 discovered nodes") {
		t.Errorf("health is %+v, want two rejected candidates with the reason", h)
	}
	f.r.observe(f.now, 0, Partial{Candidates: []Candidate{{Key: "x"}, {Addrs: []string{"10.0.0.1:1"}}, {Key: "y", Addrs: []string{"nope"}}}})
	if h := f.r.snapshot(f.now).Sources[0]; h.Rejected != 5 {
		t.Errorf("rejected %d, want 5", h.Rejected)
	}
}

func TestAForgottenCandidateUsesNoMemory(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	for i := range 200 {
		name := fmt.Sprint("p", i)
		f.complete(0, name)
		f.up(name)
		f.r.dialed(f.now, addr(name), "node-"+name, nil, 0)
		f.pass(10 * time.Second)
		f.down(name)
	}
	f.repeat(0, "p199", 20*time.Minute)
	if r := f.r; len(r.records) != 1 || len(r.byAddr) != 1 || len(r.members) != 0 || len(r.memberAt) != 0 || len(r.responders) != 0 {
		t.Errorf("%d records, %d addresses, %d members, %d of their addresses and %d responders are left",
			len(r.records), len(r.byAddr), len(r.members), len(r.memberAt), len(r.responders))
	}
}

func TestSeveralErrorsOfASourceAreOneLine(t *testing.T) {
	f := newFixture(t, sourceWith(RemoveTwoSignal))
	f.r.fail(f.now, 0, errors.Join(errors.New("lookup a: no such host"), errors.New("lookup b: no such host")))
	if got, want := f.r.sources[0].health.LastError, "lookup a: no such host; lookup b: no such host"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestASourceThatWorksHidesNoNodes(t *testing.T) {
	if (Snapshot{}).MayHideNodes(Health{State: StateOK}) {
		t.Error("a source without a failure may hide nodes")
	}
}

func TestAnAddressThatAKeyKeepsIsNotRememberedAsDropped(t *testing.T) {
	f := newFixture(t, sourceWith(""))

	for _, other := range []string{"old", "new"} {
		f.r.observe(f.now, 0, Partial{Candidates: []Candidate{{Key: "a", Addrs: []string{addr("a"), addr(other)}}}})
	}

	if _, isDropped := f.r.dropped[addr("a")]; isDropped || len(f.r.dropped) != 1 {
		t.Errorf("the dropped addresses are %v, want only %s", f.r.dropped, addr("old"))
	}
}
