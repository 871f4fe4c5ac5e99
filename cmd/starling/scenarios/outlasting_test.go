package scenarios

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// afterSuccessor is the time after the start of a sidecar in which the gap for its predecessor must have come.
const afterSuccessor = 10 * time.Second

// A publisher is a node with two applications that has published to a subscriber on another node.
type publisher struct {
	*nodetest.Node

	t          *testing.T
	c          *nodetest.Cluster
	worker     *nodetest.App // the other application is Client
	subscriber *reader
}

func withPublisher(t *testing.T, story func(p publisher)) {
	t.Helper()
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		p := publisher{Node: c.Node(2), t: t, c: c, subscriber: readTopic(c, c.Node(1), "prices")}
		p.worker = p.Connect(client.Options{})
		publishText(t, p.Node, "first")
		c.Sleep(time.Minute)
		wantEvents(t, "the subscriber", p.subscriber, "first")
		story(p)
	})
}

func (p publisher) wantGaps(want int, within time.Duration) {
	p.t.Helper()
	p.c.Sleep(within)
	if got := p.subscriber.take(); len(got) != want {
		p.t.Errorf("within %v, the subscriber received %q, want %d gaps", within, got, want)
	}
}

func TestOrderlyRestartsCauseNoGapWhetherOrNotAnApplicationServes(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.worker.Serve("purge", nodetest.Echo)

		for range 2 {
			p.Stop()
			p.Start()
			p.wantGaps(0, time.Minute)
		}
	})
}

func TestAStopAfterTheApplicationsCausesNoGap(t *testing.T) {
	withPublisher(t, func(p publisher) {
		_ = p.worker.Close()
		_ = p.Client().Close()
		p.c.Sleep(time.Millisecond)

		p.Stop()
		p.wantGaps(0, time.Minute)
		p.Start()
		p.wantGaps(0, time.Minute)
	})
}

func TestAnApplicationThatCannotQueueMessagesIsNotAwaited(t *testing.T) {
	withPublisher(t, func(p publisher) {
		polling := p.ConnectStartedAt(time.Time{}, client.Options{})

		p.Stop()
		polling.Kill()
		p.Start()

		p.wantGaps(0, time.Minute)
	})
}

// All applications of a test have the same PID, like those of a container and its replacement.
func TestAWorkerThatIsReplacedDuringARestartCausesOneGap(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.Stop()
		p.wantGaps(0, 10*time.Second)

		p.worker.Kill()
		p.Start()
		p.Connect(client.Options{})
		p.wantGaps(1, afterSuccessor)
		p.wantGaps(0, time.Minute)

		// The next restart no longer waits for that worker.
		p.Stop()
		p.Start()
		p.wantGaps(0, time.Minute)
	})
}

func TestOneReturningWorkerDoesNotStandForTwo(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.worker.Serve("purge", nodetest.Echo)
		other := p.Connect(client.Options{})
		other.Serve("purge", nodetest.Echo)

		p.Stop()
		other.Kill()
		p.Start()
		p.Connect(client.Options{})

		p.wantGaps(1, afterSuccessor)
	})
}

func TestAStopWithoutASuccessorCausesAGapAndALateSuccessorAnother(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.Stop()
		p.wantGaps(0, 30*time.Second)
		p.wantGaps(1, 10*time.Second)

		p.worker.Kill()
		p.Start()
		p.wantGaps(1, afterSuccessor)
	})
}

func TestASuccessorWithoutTheFileCausesAGap(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.Stop()
		if err := os.Remove(p.Socket() + ".served"); err != nil {
			p.t.Fatal(err)
		}
		p.Start()

		p.wantGaps(1, afterSuccessor)
	})
}

// The second sidecar never sees the worker, which can still lose messages after the first gap.
func TestASidecarThatStopsAtOncePassesOnTheMissingApplications(t *testing.T) {
	withPublisher(t, func(p publisher) {
		_ = p.Client().Close()
		p.Stop()
		p.worker.Pause()
		p.Start()
		p.c.Sleep(restart.Reconnect)
		p.Stop()
		p.wantGaps(1, afterSuccessor)

		p.worker.Kill()
		p.wantGaps(1, restart.Outlast)
	})
}

func TestTheAnnouncementsLeaveApplicationsAllTheirGroups(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.worker.Serve("purge", nodetest.Echo)
		joined := 0
		for p.worker.JoinGroup(p.t.Context(), fmt.Sprint("group-", joined)) == nil {
			joined++
		}

		p.Stop()
		p.Start()
		p.wantGaps(0, time.Minute)

		last := fmt.Sprint("group-", joined-1)
		results, err := p.c.Node(1).Client().Multicall(p.t.Context(), "purge", client.Payload{}, client.InGroup(last))
		if err != nil || results.Summary.Replied != 1 {
			p.t.Errorf("a call to %s returned %+v and %v, want one reply", last, results, err)
		}
	})
}

func TestACrashedPublisherCausesASecondGapWhenAnotherNodeTakesItsAddress(t *testing.T) {
	withPublisher(t, func(p publisher) {
		p.Kill()
		p.wantGaps(1, time.Minute)

		p.Name = "recreated"
		p.Start()

		p.wantGaps(1, afterSuccessor)
		p.wantGaps(0, time.Minute)
	})
}
