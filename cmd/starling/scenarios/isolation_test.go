package scenarios

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
)

// stopProxy refuses all connections from and to a node until Heal, like the dead proxy of a service mesh.
func (w world) stopProxy(n *nodetest.Node) {
	for _, other := range w.Except(n) {
		w.Refuse(n, other)
		w.Refuse(other, n)
	}
}

// The isolated node declares all others down. It brings these reports along when it returns, and they refute them.
func TestANodeThatReturnsFromIsolationMakesNoHealthyNodeLookAbsent(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 4}, func(t *testing.T, w world) {
		observer := w.Node(1)
		publisher := w.Node(2)
		isolated := w.Node(4)
		r := readTopic(w.Cluster, observer, "prices")
		publishText(t, publisher, "before")
		watch := w.Watch(observer)
		isolatedWatch := w.Watch(isolated)
		w.Sleep(spread)

		w.stopProxy(isolated)
		isolatedWatch.Await("down", publisher.Name, time.Minute)
		w.Heal()
		w.awaitComplete(time.Minute)
		publishText(t, publisher, "after")
		w.Sleep(5 * spread)

		wantEvents(t, observer.Name, r, "before", "after")
		watch.Want("down", publisher.Name, 0)
		if downs := strings.Count(observer.Log(), "change=down"); downs != 1 {
			t.Errorf("the log calls %d members down, want only the isolated one", downs)
		}
		w.awaitMetric(observer, spread, `starling_member_changes_total{event="down"}`, 1)
		w.awaitMetric(observer, spread, "starling_member_detection_seconds_count", 1)
	})
}

// The publisher returns before, while or after the others declare it down.
func TestAMessageFromAShortAbsenceArrivesOrHasAGap(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		publisher := w.Node(3)
		r := readTopic(w.Cluster, w.Node(1), "prices")
		for _, ms := range []time.Duration{100, 260, 400, 2000} {
			absence := ms * time.Millisecond
			publishText(t, publisher, "before")
			w.Sleep(15 * spread)
			r.take()

			w.stopProxy(publisher)
			publishText(t, publisher, "meanwhile")
			w.Sleep(absence)
			w.Heal()
			w.Sleep(15 * spread)

			got := r.take()
			needsGap := absence > crashIsDown || !slices.Contains(got, "meanwhile")
			if needsGap && !slices.Contains(got, gapMark) {
				t.Errorf("after an absence of %v, the subscriber received %q, want a gap", absence, got)
			}
		}
	})
}
