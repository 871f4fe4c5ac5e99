package scenarios

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// only returns a function for Options.ConfigOf that configures one node.
func only(name, config string) func(*nodetest.Node) string {
	return func(n *nodetest.Node) string {
		if n.Name == name {
			return config
		}
		return ""
	}
}

func otherKey() string { return "security: {key: " + keys.New().Reveal() + "}\n" }

func seed(addr string) string {
	return fmt.Sprintf("discovery: {sources: [{kind: static, refresh: 1s, contacts: [%q]}]}\n", addr)
}

// listen opens a port on a machine that is not a member.
func (w world) listen() net.Listener {
	l, err := w.Outsider().Listen(w.t.Context(), ":0")
	check(w.t, err)
	return l
}

func TestANodeThatIsAloneSaysWhy(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		sources := map[string]string{} // node-1 finds the other nodes, but all nodes have different keys
		w := world{nodetest.New(t, nodetest.Options{Nodes: 3, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
			return otherKey() + sources[n.Name]
		}}), t}
		web := w.listen()
		go http.Serve(web, http.NotFoundHandler())
		closed := w.listen()
		closed.Close()
		sources["node-2"], sources["node-3"] = seed(web.Addr().String()), seed(closed.Addr().String())
		w.StartAll()
		for i, want := range []string{
			"it has another security.key, cluster or certificate authority", "it does not respond like a Starling node", "no process listens there",
		} {
			w.awaitOutput(w.Node(i+1), 10*time.Second, "check", 6, want)
			if joined, ok := w.Node(i + 1).Metrics()["starling_joined"]; joined != 0 || !ok {
				t.Errorf("the metric starling_joined of node-%d is not 0", i+1)
			}
		}
	})
}

// balancer returns an address that forwards connections to its targets in turn, and counts them.
func (w world) balancer(count *atomic.Int64, targets ...*nodetest.Node) string {
	l := w.listen()
	forward := func(from, to net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for i := 0; ; i++ {
			c, err := l.Accept()
			if err != nil {
				return
			}
			count.Add(1)
			to, err := w.Outsider().Dial(w.t.Context(), targets[i%len(targets)].Address())
			if err != nil {
				c.Close()
				continue
			}
			go forward(c, to)
			go forward(to, c)
		}
	}()
	return l.Addr().String()
}

func TestNodesFindEachOtherThroughAVirtualIPThatLeadsBackFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		virtual := map[*nodetest.Node]string{}
		w := world{nodetest.New(t, nodetest.Options{Nodes: 2, NoApps: true, ConfigOf: func(n *nodetest.Node) string { return seed(virtual[n]) }}), t}
		var connections atomic.Int64
		one, two := w.Node(1), w.Node(2)
		virtual[one], virtual[two] = w.balancer(&connections, one, one, two), w.balancer(&connections, two, two, one)
		w.StartAll()
		w.awaitComplete(30 * time.Second)
		if n := connections.Load(); n < 3 {
			t.Errorf("%d connections through the virtual IPs: the first connection of each node did not lead to the node itself", n)
		}
	})
}

func TestARestartedNodeIsNeitherDownNorAgainstTheMajority(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		for range 3 {
			w.Node(2).Restart()
			w.awaitComplete(10 * time.Second)
		}
		w.awaitMetric(w.Node(1), spread, `starling_members{status="down"}`, 0)
		w.awaitMetric(w.Node(1), spread, `starling_members{status="alive"}`, 2)
		wantWords(t, "status after restarts", w.must(w.Node(1), "status"), "majority      yes")
	})
}

func TestANodeThatStopsGracefullyHasLeftAndIsNotSuspected(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 5}, func(t *testing.T, w world) {
		leaver := w.Node(4)
		others := w.Watch(w.Except(leaver)...)
		began := time.Now()
		leaver.Stop()
		if took := time.Since(began); took > time.Second {
			t.Errorf("a node without calls needed %v to stop", took)
		}
		others.Await("left", leaver.Name, spread)
		if r := w.Node(1).Multicall(); r.Summary.Asked != 4 || r.Summary.Replied != 4 {
			t.Errorf("asked %d, replied %d: %+v", r.Summary.Asked, r.Summary.Replied, r.Verdicts)
		}
		time.Sleep(severalAreDown)
		others.Want("suspect", "", 0)
		others.Want("down", "", 0)
		others.Want("left", "", 1)
	})
}

// A call that a node is handling must finish before the node stops.
func TestAGracefulStopFailsNoAcceptedCall(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, Config: "shutdown_timeout: 10m"}, func(t *testing.T, w world) {
		caller, leaver := w.Node(1), w.Node(2)
		accepted := make(chan string, 1)
		go func() {
			v, err := caller.Client().Call(t.Context(), leaver.Name, nodetest.SleepMethod, client.Text("30s"), client.Timeout(time.Minute))
			accepted <- fmt.Sprintf("%v %+v", err, v)
		}()
		w.awaitMetric(leaver, spread, openRequests, 1)
		leaver.Terminate()
		w.Sleep(restart.Notice)
		if v, err := caller.Client().Call(t.Context(), leaver.Name, nodetest.EchoMethod, client.Text("")); err != nil || v.Verdict != client.Rejected {
			t.Errorf("a new call got %+v, %v", v, err)
		}
		wantWords(t, "the accepted call", <-accepted, "Verdict:replied")
		began := time.Now()
		check(t, leaver.Wait())
		if took := time.Since(began); took > time.Second {
			t.Errorf("the node stopped %v after its last call", took)
		}
	})
}

func TestARestartUnderTheSameNameCountsAtOnce(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 5}, func(t *testing.T, w world) {
		again := w.Node(2)
		before, others := again.ID(), w.Watch(w.Except(again)...)
		again.Restart()
		others.Await("up", again.Name, restartCounts)
		w.awaitComplete(3 * time.Second) // the new process can list the previous one for a moment
		if again.ID() == before {
			t.Errorf("the node ID is still %s, want the ID of a new process", before)
		}
		w.WantVerdicts(w.Node(1).Multicall(), nil)
		for _, n := range w.Except(again) {
			others.Want("down", n.Name, 0)
		}
	})
}

func TestASecondLivingProcessUnderOneNameIsRefusedInWords(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4}, func(t *testing.T, w world) {
		first := w.Node(2)
		others := w.Watch(w.Except(first)...)
		second := w.Add(first.Name)
		second.Start()
		wantWords(t, "the second process", fmt.Sprint(second.Wait()), "node name in use: the node at "+first.Address()+" is called node-2")
		w.awaitComplete(2*time.Second, second)
		w.WantVerdicts(w.Node(1).Multicall(), nil)
		others.Want("down", "", 0)
	})
}
