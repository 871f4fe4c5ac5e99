package health

import (
	"testing"
	"time"
)

// A deployment is a cluster that an orchestrator starts. Each node knows the addresses of all others.
type deployment struct {
	nodes []*member
	// named reports whether discovery names a node that has not started.
	named bool
	// cut reports whether the network separates two nodes.
	cut func(a, b int) bool
}

type member struct {
	started time.Duration // negative: not yet
	ready   bool
}

func newDeployment(n int, named bool) *deployment {
	f := &deployment{named: named, cut: func(_, _ int) bool { return false }}
	for range n {
		f.nodes = append(f.nodes, &member{started: -1})
	}
	return f
}

// evaluate updates whether a node is ready.
func (f *deployment) evaluate(now time.Duration, i int) {
	me := f.nodes[i]
	s := State{Up: now - me.started, Members: 1, Expect: 1, WasReady: me.ready}
	for k, other := range f.nodes {
		switch {
		case k == i:
		case other.started >= 0 && !f.cut(i, k):
			s.Links++
			s.Members++
		case other.started >= 0 || f.named:
			s.Contacts = append(s.Contacts, Contact{Outcome: Absent})
		}
	}
	me.ready = Evaluate(s).Ready
}

// rollOut replaces the nodes one after another, each when the previous one is ready. It returns the duration.
func (f *deployment) rollOut(t *testing.T) time.Duration {
	t.Helper()
	now := time.Hour
	for i, n := range f.nodes {
		n.started, n.ready = now, false
		for ; !n.ready; now += time.Second {
			if now > 2*time.Hour {
				t.Fatalf("node %d is not ready after an hour: the rollout never ends", i)
			}
			for k, other := range f.nodes {
				if other.started >= 0 {
					f.evaluate(now, k)
				}
			}
		}
	}
	return now - time.Hour
}

func TestNoRolloutWaitsForever(t *testing.T) {
	for _, c := range []struct {
		name string
		make func() *deployment
		most time.Duration
	}{
		{"a single replica", func() *deployment { return newDeployment(1, true) }, 2 * time.Second},
		{"a cold start, one node after the other, with a list of all addresses", func() *deployment { return newDeployment(5, true) }, AloneAfter + 10*time.Second},
		{"a cold start where discovery names only what runs", func() *deployment { return newDeployment(5, false) }, 10 * time.Second},
		{"a rolling restart", func() *deployment {
			f := newDeployment(5, true)
			for _, n := range f.nodes {
				n.started, n.ready = 0, true
			}
			return f
		}, 10 * time.Second},
		{"a rolling restart during a partition that leaves one node alone", func() *deployment {
			f := newDeployment(5, true)
			for _, n := range f.nodes {
				n.started, n.ready = 0, true
			}
			f.cut = func(a, b int) bool { return (a == 4) != (b == 4) }
			return f
		}, AloneAfter + 10*time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			if took := c.make().rollOut(t); took > c.most {
				t.Errorf("it took %v, want at most %v", took, c.most)
			}
		})
	}
}

func TestAPartitionTakesNoNodeOutOfService(t *testing.T) {
	f := newDeployment(4, true)
	f.rollOut(t)
	f.cut = func(_, _ int) bool { return true }
	for i, n := range f.nodes {
		if f.evaluate(3*time.Hour, i); !n.ready {
			t.Errorf("node %d is not ready any more", i)
		}
	}
}
