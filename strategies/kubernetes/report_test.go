package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

// completeResults records how many pods each complete result contains.
type completeResults []int

func (s *completeResults) Fail(error) {}

func (s *completeResults) Observe(o discovery.Observation) {
	if o, ok := o.(discovery.Complete); ok {
		*s = append(*s, len(o.Candidates))
	}
}

func TestPodsThatAreMissingForAMomentAreNotWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var results completeResults
		r := newReporter(&Kubernetes{cfg: Default()}, &results, []string{"shop"}, "")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.run(ctx)
		send := func(keys ...string) {
			var u delegate.Update
			for _, key := range keys {
				u.Candidates = append(u.Candidates, discovery.Candidate{Key: key, Addrs: []string{key + ":1"}})
			}
			r.send(ctx, 0, u)
		}
		send("a", "b")
		time.Sleep(time.Minute)
		send("a", "b", "c") // the next complete result follows after missingFor
		time.Sleep(missingFor - time.Second)
		send() // all endpoint slices were deleted
		time.Sleep(2 * time.Second)
		send("a", "b", "c") // and created again
		time.Sleep(time.Minute)
		synctest.Wait()
		for i, n := range results[1:] {
			if n != 3 {
				t.Errorf("result %d contains %d pods, want 3", i+1, n)
			}
		}
		send("a")
		time.Sleep(2 * missingFor)
		synctest.Wait()
		if n := results[len(results)-1]; n != 1 {
			t.Errorf("the last result contains %d pods, want 1 after two were deleted", n)
		}
		cancel()
		synctest.Wait()
	})
}

// history records all reports of a reporter.
type history []string

func (h *history) Fail(error) { *h = append(*h, "failure") }

func (h *history) Observe(o discovery.Observation) {
	if all, ok := o.(discovery.Complete); ok { // missing pods have no order
		byKey := func(a, b discovery.Candidate) int { return strings.Compare(a.Key, b.Key) }
		o = discovery.Complete{Candidates: slices.SortedFunc(slices.Values(all.Candidates), byKey), Skipped: all.Skipped}
	}
	*h = append(*h, fmt.Sprintf("%T %v", o, o))
}

// randomUpdate adds, changes or removes one pod, and names only that one.
func randomUpdate(random *rand.Rand, before []discovery.Candidate) delegate.Update {
	keys := []string{"a", "b", "c", "d"}
	u := delegate.Update{Changed: []string{keys[random.IntN(len(keys))]}}
	for _, key := range keys {
		pod := (&delegate.Update{Candidates: before}).Find(key)
		if key == u.Changed[0] {
			pod = &discovery.Candidate{Key: key, Serving: tri(random.IntN(2) == 0), Terminating: tri(random.IntN(3) == 0)}
		}
		if pod != nil && (key != u.Changed[0] || random.IntN(3) > 0) {
			u.Candidates = append(u.Candidates, *pod)
		}
	}
	if random.IntN(20) == 0 {
		u.Err = errors.New("broken")
	}
	return u
}

func TestNamedChangesGiveTheSameReportsAsAComparisonOfAllPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var named, compared history
		k := &Kubernetes{cfg: Default()}
		quick := newReporter(k, &named, []string{"shop"}, "")
		thorough := newReporter(k, &compared, []string{"shop"}, "")
		random := rand.New(rand.NewPCG(1, 2))
		var u delegate.Update
		for step := range 2000 {
			u = randomUpdate(random, u.Candidates)
			quick.latest[0] = new(u)
			thorough.latest[0] = new(u)
			quick.update(u.Changed)
			thorough.update(nil)
			time.Sleep(time.Duration(random.IntN(3)) * time.Second)
			if step%3 == 0 && thorough.complete {
				quick.reportAll()
				thorough.reportAll()
			}
			if !slices.Equal(named, compared) || len(quick.missing) != len(thorough.missing) {
				t.Fatalf("step %d:\n got %v %v\nwant %v %v", step, named, quick.missing, compared, thorough.missing)
			}
			named, compared = nil, nil
		}
	})
}
