package discoverytest

import (
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// optionalClauses need optional fields of Harness.
var optionalClauses = []clause{
	{"ASourceThatHangsOrCannotAskHasNoResult", testCannotAsk},
	{"AFirstNodeIsNotHeldBack", testFirstNode},
	{"ItRecoversWithAnUnchangedList", testRecovers},
	{"ItNoticesTheReturnOfAnEarlierList", testReverts},
	{"OutagesLeaveNothingOpen", testOutagesLeakNothing},
	{"RetriesLeaveNothingOpen", testRetriesLeakNothing},
	{"RunReturnsDuringAQuery", testCancelsAQuery},
}

// isBasic reports whether the harness supports none of optionalClauses.
func (h Harness) isBasic() bool {
	return h.Hang == nil && h.Open == nil && !h.Withdraws && len(h.Disable)+len(h.Impair)+len(h.Vacate) == 0
}

// A Fault disturbs the source until the test calls mend. It leaves the list of nodes as it is.
type Fault func() (mend func())

// The timeouts for [Harness.SetTimeout]. No test fails because one of them expires too early.
const (
	timeoutToFail    = 20 * time.Millisecond  // no query has to succeed
	timeoutToRecover = 500 * time.Millisecond // one of many queries has to succeed
	timeoutNever     = time.Hour
)

// failuresToLeak is the number of failures after which a test looks for leaks.
const failuresToLeak = 5

// OpenFiles returns the number of files and sockets that the process has open, for [Harness.Open]. It always returns 0
// on a system without /dev/fd.
func OpenFiles() int {
	files, _ := os.ReadDir("/dev/fd")
	return len(files)
}

// eachOutage calls test for Hang, with the timeout, and for each fault in Disable and more.
func (o *observer) eachOutage(timeout time.Duration, more []Fault, test func(Fault)) {
	faults := slices.Concat(o.Disable, more)
	if len(faults) == 0 && o.Hang == nil {
		o.t.Skip("the harness has no such fault")
	}
	for i, fault := range faults {
		o.t.Logf("fault %d", i)
		test(fault)
	}
	if o.Hang != nil {
		o.t.Log("the source hangs")
		o.setTimeout(timeout)
		test(func() func() { return o.Hang(func() {}) })
	}
}

func (o *observer) setTimeout(d time.Duration) {
	if o.SetTimeout != nil {
		o.SetTimeout(d)
	}
}

// firstReport runs the strategy until it reports something. It returns the error, or nil after a result.
func (o *observer) firstReport() error {
	o.start()
	o.waitFor("the first report", func() bool { return len(o.reports) > 0 })
	o.stop()
	return o.reports[0]
}

func testCannotAsk(t *testing.T, o *observer) {
	o.eachOutage(timeoutToFail, nil, func(fault Fault) {
		o.setThree()
		defer fault()()
		if err := o.firstReport(); slices.Contains(o.reports, nil) {
			t.Errorf("the source could not be asked, but the strategy reported the result %v", o.nodes)
		} else if discovery.MeansEmpty(err) {
			t.Errorf("the error %q counts as an empty list; mark it with discovery.Unasked", err)
		}
	})
}

func testFirstNode(t *testing.T, o *observer) {
	if len(o.Vacate) == 0 {
		t.Skip("the harness has no Vacate")
	}
	for i, fault := range o.Vacate {
		o.setThree()
		mend := fault()
		if err := o.firstReport(); err != nil && !discovery.MeansEmpty(err) {
			t.Errorf("fault %d: the error %q would hold back a first node; want a result, or the class NotFound", i, err)
		}
		mend()
	}
}

func testRecovers(t *testing.T, o *observer) {
	o.Refresh = nil // a sidecar that has peers may never request a query
	o.eachOutage(timeoutToRecover, o.Impair, func(fault Fault) {
		want := o.startWithThree()
		o.reset()
		func() {
			defer fault()()
			o.waitFor("a failure", func() bool { return o.failure != "" })
		}()
		o.waitFor("a result after the failure", func() bool { return o.has(want) && o.reports[len(o.reports)-1] == nil })
		o.stop()
		if o.withdrew {
			t.Errorf("the failure (%s) has withdrawn nodes", o.failure)
		}
	})
}

func testReverts(t *testing.T, o *observer) {
	if !o.Withdraws || o.Set == nil {
		t.Skip("the harness lacks Withdraws or Set")
	}
	o.startWithThree()
	o.Set(fourNodes...)
	o.waitFor("the node that was added", func() bool { return o.has(fourNodes) })
	o.Set(threeNodes...)
	o.waitFor("the earlier list", func() bool { return o.has(threeNodes) && !o.has(fourNodes) })
}

// testOutagesLeakNothing restarts the strategy after each failure, which avoids its backoff.
func testOutagesLeakNothing(t *testing.T, o *observer) {
	if o.Open == nil {
		t.Skip("the harness has no Open")
	}
	o.eachOutage(timeoutToFail, nil, func(fault Fault) {
		o.setThree()
		defer fault()()
		o.leaksNothing(func() { _ = o.firstReport() })
	})
}

// testRetriesLeakNothing finds what the strategy releases only when it stops.
func testRetriesLeakNothing(t *testing.T, o *observer) {
	if o.Open == nil || o.Break == nil || (testing.Short() && !o.isVirtual) {
		t.Skip("the test needs Open and Break, and waits for the backoff")
	}
	o.setThree()
	o.Break(0)
	defer o.Mend()
	o.start()
	o.leaksNothing(func() {
		o.waitFor("a failure", func() bool { return o.failure != "" })
		o.reset()
	})
}

func (o *observer) leaksNothing(failOnce func()) {
	failOnce() // the first query may open something that all later ones share
	before := o.Open()
	for range failuresToLeak {
		failOnce()
	}
	o.waitFor("connections and files to be closed", func() bool { return o.Open() <= before })
}

func testCancelsAQuery(t *testing.T, o *observer) {
	if o.Hang == nil {
		t.Skip("the harness has no Hang")
	}
	o.setThree()
	o.setTimeout(timeoutNever)
	var isAsked atomic.Bool
	defer o.Hang(func() {
		isAsked.Store(true)
		o.signal()
	})()
	o.start()
	o.waitFor("a query", isAsked.Load)
	if o.isVirtual {
		o.stopWithin(time.Second)
	} else {
		o.stopWithin(waitMax / 4)
	}
}
