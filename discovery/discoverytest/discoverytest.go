// Package discoverytest tests that a strategy keeps the contract in package discovery. The tests change and break the source, and
// check what the strategy reports.
package discoverytest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/idle"
)

// Harness is a strategy with a source that the tests control. The strategy should query the source at least every 100 ms, unless it
// has Refresh. Its timeouts should be long, so that they do not expire on a slow machine.
type Harness struct {
	Strategy discovery.Strategy
	Refresh  func() // can be nil

	// Set makes the source contain exactly these nodes ("ip:port"). If the source cannot change, Set is nil, and Fixed contains its
	// nodes.
	Set   func(addrs ...string)
	Fixed []string
	// Break makes the source fail until Mend is called. There are BreakWays different failures, from 0. If the source cannot fail,
	// all three are left out.
	Break     func(way int)
	BreakWays int
	Mend      func()
	// Close stops the goroutines of the harness. It is called before the search for goroutines that the strategy has left. Can be nil.
	Close func()

	// The remaining fields are optional. Each enables the tests of another part of the contract.

	// Hang makes the source accept queries without responding, until the test calls mend. It calls asked when a query
	// arrives. The strategy must report a failure, recover afterwards, and not wait for the query when it is canceled.
	Hang func(asked func()) (mend func())
	// SetTimeout sets the strategy's timeout for the tests with Hang, which otherwise wait for its usual one. It is never
	// called while the strategy runs.
	SetTimeout func(time.Duration)
	// Disable lists faults that keep the strategy from asking, such as a missing token. It must report a failure that
	// does not mean an empty list (see [discovery.Unasked]), and recover without Refresh.
	Disable []Fault
	// Impair lists faults during which a running strategy can still find nodes, such as the loss of a file that it has
	// already read. It must report a failure, and recover without Refresh.
	Impair []Fault
	// Vacate lists situations that a real first node meets, such as a list that does not exist yet. The strategy must
	// report a result, or an error for which [discovery.MeansEmpty] is true.
	Vacate []Fault
	// Withdraws means that the strategy withdraws the nodes that Set removes, even if the list had that value before.
	Withdraws bool
	// Open counts open connections and files, as [OpenFiles] does. Failures must not make the number grow.
	Open func() int
	// Secrets are texts that no error may contain.
	Secrets []string
}

// waitMax is how long a test waits for an event. Only a fault makes it wait that long, also on a slow machine.
const waitMax = 2 * time.Minute

var (
	threeNodes = []string{"10.1.2.1:7000", "10.1.2.2:7000", "10.1.2.3:7000"}
	fourNodes  = append(slices.Clone(threeNodes), "10.1.2.4:7000")
)

// Run runs all tests. It calls build for each test. build can use t.Cleanup.
func Run(t *testing.T, build func(t *testing.T) Harness) {
	t.Helper()
	run(t, build, false)
}

// RunVirtual is like [Run], but uses the virtual time of [synctest], so that intervals and timeouts cost nothing.
// Neither the strategy nor the harness may wait for a real network or another process.
func RunVirtual(t *testing.T, build func(t *testing.T) Harness) {
	t.Helper()
	run(t, build, true)
}

// clause is the test of one part of the contract.
type clause struct {
	name string
	test func(*testing.T, *observer)
}

func run(t *testing.T, build func(t *testing.T) Harness, isVirtual bool) {
	t.Helper()
	tests := []clause{
		{"ItReportsAllNodesOfTheSource", testReports},
		{"KeysAndAddressesAreValid", testIsValid},
		{"KeysStayTheSameAfterARestart", testKeysStay},
		{"ResultsStayAsReported", testKeepsResults},
		{"AFailureOfTheSourceWithdrawsNothing", testFailure},
		{"AFailureAtTheStartIsNotAnEmptyResult", testFailureAtStart},
		{"RunReturnsAndLeavesNoGoroutine", testReturns},
	}
	isBasic := false
	for i, tt := range slices.Concat(tests, optionalClauses) {
		if isBasic && i >= len(tests) { // a harness can be costly, so none is built only to be skipped
			return
		}
		t.Run(tt.name, func(t *testing.T) {
			check := func(t *testing.T) {
				o := &observer{t: t, Harness: build(t), isVirtual: isVirtual, changed: make(chan struct{}, 1)}
				isBasic = o.isBasic()
				o.check(tt.test)
			}
			if isVirtual {
				synctest.Test(t, check)
			} else {
				check(t)
			}
		})
	}
}

// check runs one test, and then looks for goroutines that the strategy has left.
func (o *observer) check(test func(*testing.T, *observer)) {
	if o.Set == nil && len(o.Fixed) == 0 {
		o.t.Fatal("the harness has neither Set nor Fixed")
	}
	ignore := goleak.IgnoreCurrent() // goroutines of the harness
	closeHarness := func() {}
	if o.Close != nil {
		closeHarness = sync.OnceFunc(o.Close)
	}
	if o.isVirtual || !o.isBasic() {
		defer closeHarness() // what a skipped test leaves would block virtual time, and count in Open
	}
	defer o.stop()
	test(o.t, o)
	o.stop()
	closeHarness()
	if err := goleak.Find(ignore); err != nil {
		o.t.Errorf("the strategy has left a goroutine: %v", err)
	}
}

func testReports(_ *testing.T, o *observer) {
	o.startWithThree()
	if o.Set != nil {
		o.Set(fourNodes...)
		o.waitFor("the node that was added", func() bool { return o.has(fourNodes) })
	}
}

func testIsValid(t *testing.T, o *observer) {
	o.startWithThree()
	o.mu.Lock()
	defer o.mu.Unlock()
	keys := map[string]bool{}
	for _, c := range o.nodes {
		if c.Key == "" || keys[c.Key] {
			t.Errorf("key %q is empty or not unique", c.Key)
		}
		keys[c.Key] = true
		if len(c.Addrs) == 0 {
			t.Errorf("candidate %q has no address", c.Key)
		}
		for _, a := range c.Addrs {
			if canonical, err := discovery.ParseAddr(a); err != nil || canonical != a {
				t.Errorf("address %q: want the canonical form %q (%v)", a, canonical, err)
			}
		}
	}
}

func testKeysStay(t *testing.T, o *observer) {
	o.startWithThree()
	before := o.keys()
	o.stop()
	o.startWithThree()
	if after := o.keys(); !slices.Equal(before, after) {
		t.Errorf("the keys were %q and are %q after a restart", before, after)
	}
}

// testKeepsResults checks that the strategy does not change its earlier results.
func testKeepsResults(t *testing.T, o *observer) {
	want := o.startWithThree()
	if o.Refresh != nil || o.Set != nil {
		for range 2 {
			o.reset()
			o.waitFor("another result", func() bool { return o.has(want) })
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.reported {
		if !r.is.Equal(r.was) {
			t.Errorf("the strategy reported %+v, and later changed it to %+v", r.was, r.is)
		}
	}
}

// ways returns how many failures to test. Each takes two seconds, so there are only two in short mode.
func (o *observer) ways() int {
	if testing.Short() && !o.isVirtual {
		return min(o.BreakWays, 2)
	}
	return o.BreakWays
}

func testFailure(t *testing.T, o *observer) {
	if o.Break == nil {
		t.Skip("the source cannot fail")
	}
	for way := range o.ways() {
		want := o.startWithThree()
		o.reset()
		o.Break(way)
		o.waitFor("a failure", func() bool { return o.failure != "" })
		o.mu.Lock()
		if o.withdrew {
			t.Errorf("failure %d (%s) has withdrawn nodes", way, o.failure)
		}
		o.mu.Unlock()
		o.Mend()
		o.reset()
		o.waitFor("a result after the failure", func() bool { return o.has(want) })
		o.stop()
	}
}

func testFailureAtStart(t *testing.T, o *observer) {
	if o.Break == nil {
		t.Skip("the source cannot fail")
	}
	for way := range o.ways() {
		o.setThree()
		o.Break(way)
		o.start()
		o.waitFor("a failure", func() bool { return o.failure != "" })
		o.mu.Lock()
		if o.complete {
			t.Errorf("failure %d (%s) was reported as a complete result", way, o.failure)
		}
		o.mu.Unlock()
		o.Mend()
		o.stop()
	}
}

func testReturns(_ *testing.T, o *observer) {
	o.setThree()
	o.start()
	o.stop() // at once, perhaps during the first query
	o.startWithThree()
	o.stop()
	if o.Break != nil {
		o.Break(0)
		o.start()
		o.waitFor("a failure", func() bool { return o.failure != "" })
		o.stop()
		o.Mend()
	}
}

// observer runs the strategy of a harness and records its reports. It is the [discovery.Sink].
type observer struct {
	Harness
	t         *testing.T
	isVirtual bool

	changed  chan struct{} // capacity 1
	cancel   context.CancelFunc
	returned chan struct{} // closed when Run has returned

	mu       sync.Mutex                              // guards the rest
	nodes    []discovery.Candidate                   // from all results since the last reset
	complete bool                                    // there was a complete result
	withdrew bool                                    // a result withdrew one of threeNodes
	reported []struct{ is, was discovery.Candidate } // all results
	reports  []error                                 // since the last reset; nil stands for a result
	failure  string
	stopped  bool // Run has returned
}

// setThree makes the source contain threeNodes, if it can change. It returns the nodes of the source.
func (o *observer) setThree() []string {
	if o.Set == nil {
		return o.Fixed
	}
	o.Set(threeNodes...)
	return threeNodes
}

// startWithThree starts the strategy and waits until it has reported all nodes. It returns them.
func (o *observer) startWithThree() []string {
	o.t.Helper()
	want := o.setThree()
	o.start()
	o.waitFor("all nodes of the source", func() bool { return o.has(want) })
	return want
}

func (o *observer) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.nodes, o.failure, o.withdrew, o.complete = nil, "", false, false
	o.reports = nil
}

func (o *observer) start() {
	o.reset()
	o.mu.Lock()
	o.stopped = false
	o.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	o.cancel, o.returned = cancel, make(chan struct{})
	go func() {
		err := o.Strategy.Run(ctx, o)
		o.mu.Lock()
		o.stopped = true
		if ctx.Err() == nil && err != nil {
			o.noteFailure(err) // the Manager would restart the strategy
		}
		o.mu.Unlock()
		o.signal()
		close(o.returned)
	}()
}

func (o *observer) stop() { o.stopWithin(waitMax) }

func (o *observer) stopWithin(limit time.Duration) {
	if o.cancel == nil {
		return
	}
	o.cancel()
	o.cancel = nil
	select {
	case <-o.returned:
	case <-time.After(limit):
		o.t.Fatalf("Run has not returned %v after the end of its context", limit)
	}
}

func (o *observer) signal() {
	idle.Wake(o.changed)
}

// waitFor waits until ok returns true. It holds mu during the call.
func (o *observer) waitFor(what string, ok func() bool) {
	o.t.Helper()
	limit := time.NewTimer(waitMax)
	defer limit.Stop()
	again := time.Tick(200 * time.Millisecond)
	for {
		o.mu.Lock()
		done := ok()
		o.mu.Unlock()
		if done {
			return
		}
		if o.Refresh != nil {
			o.Refresh()
		}
		select {
		case <-o.changed:
		case <-again:
		case <-limit.C:
			o.mu.Lock()
			defer o.mu.Unlock()
			o.t.Fatalf("waited %v for %s; nodes are %v, failure is %q", waitMax, what, o.nodes, o.failure)
		}
	}
}

// has reports whether the results contain all of these addresses. The caller holds mu.
func (o *observer) has(addrs []string) bool {
	var all []string
	for _, c := range o.nodes {
		all = append(all, c.Addrs...)
	}
	return !slices.ContainsFunc(addrs, func(a string) bool { return !slices.Contains(all, a) })
}

func (o *observer) keys() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var keys []string
	for _, c := range o.nodes {
		keys = append(keys, c.Key)
	}
	slices.Sort(keys)
	return keys
}

// Observe records a result, with a copy that shares nothing with it.
func (o *observer) Observe(observation discovery.Observation) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped {
		o.t.Error("Observe was called after Run had returned")
	}
	o.reports = append(o.reports, nil)
	var reported []discovery.Candidate
	withdraws := true
	switch r := observation.(type) {
	case discovery.Complete:
		reported = r.Candidates
		o.nodes, o.complete = nil, true
	case discovery.Partial:
		reported = r.Candidates
		withdraws = false
	case discovery.Delta:
		reported = r.Upserts
		o.nodes = slices.DeleteFunc(o.nodes, func(c discovery.Candidate) bool { return slices.Contains(r.Withdrawn, c.Key) })
	default:
		o.t.Errorf("unknown observation %T", r)
	}
	for _, c := range reported {
		o.nodes = slices.DeleteFunc(o.nodes, func(old discovery.Candidate) bool { return old.Key == c.Key })
		o.nodes = append(o.nodes, c)
		was := c
		was.Addrs, was.Labels = slices.Clone(c.Addrs), maps.Clone(c.Labels)
		o.reported = append(o.reported, struct{ is, was discovery.Candidate }{c, was})
	}
	if withdraws && o.Set != nil && !o.has(threeNodes) {
		o.withdrew = true
	}
	o.signal()
}

// Fail records a failure.
func (o *observer) Fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stopped {
		o.t.Error("Fail was called after Run had returned")
	}
	if err == nil || strings.TrimSpace(err.Error()) == "" {
		o.t.Error("Fail was called without a text")
		return
	}
	o.noteFailure(err)
	o.signal()
}

// noteFailure records an error of the strategy. The caller holds mu.
func (o *observer) noteFailure(err error) {
	o.failure = err.Error()
	o.reports = append(o.reports, err)
	for _, secret := range o.Secrets {
		if strings.Contains(o.failure, strings.TrimSpace(secret)) {
			o.t.Errorf("the error %q contains a secret", err)
		}
	}
}
