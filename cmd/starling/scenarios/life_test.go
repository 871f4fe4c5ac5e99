package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// These tests check "Life cycle of a node" in docs/reference/membership.md.

const (
	joinTime = time.Second
	stopTime = 2 * time.Second
)

var inGroup = nodetest.Options{Nodes: 3, Config: "state: {groups: [shop]}"}

// bothKinds has a bucket that all nodes have, and one of a state group.
var bothKinds = []string{"flags", "flags@shop"}

func (w world) awaitPhase(n *nodetest.Node, limit time.Duration, want life.Phase) {
	w.t.Helper()
	w.Await(fmt.Sprintf("%s is %s", n.Name, want), limit, func() error {
		s, err := n.Client().Status(w.t.Context())
		if err == nil && s.GetPhase() != string(want) {
			err = fmt.Errorf("it is %s", s.GetPhase())
		}
		return err
	})
}

func (w world) put(n *nodetest.Node, key string) {
	w.t.Helper()
	for _, bucket := range bothKinds {
		w.must(n, "state put "+bucket+" "+key+" on")
	}
}

func wantCode(t *testing.T, what string, err error, code string) {
	t.Helper()
	if refused, ok := errors.AsType[*client.Error](err); !ok || refused.Code != code {
		t.Errorf("%s: %v, want %s", what, err, code)
	}
}

func TestANodeJoinsWithinASecondAndStopsWithinTwo(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, inGroup, func(t *testing.T, w world) {
		n := w.Node(3)
		for range 5 {
			w.put(n, "a")
			began := time.Now()
			n.Stop()
			if took := time.Since(began); took > stopTime {
				t.Errorf("the stop took %v", took)
			} else {
				t.Logf("the stop took %v", took)
			}
			n.Start()
			w.awaitPhase(n, joinTime, life.Joined)
			w.awaitOutput(n, 0, "state get flags@shop a", 0, "on")
			w.awaitComplete(restartCounts)
		}
		if log := n.Log(); strings.Contains(log, "not handed over") {
			t.Errorf("the log reports a loss:\n%s", log)
		}
	})
}

func TestANodeThatIsAloneIsNotDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := startAll(t, nodetest.Options{Nodes: 1}), time.Now()
		w.must(w.Node(1), "state put flags a on")
		w.must(w.Node(1), "multicall demo.echo")
		if took := time.Since(began); took > 10*time.Millisecond {
			t.Errorf("it took %v", took)
		}
	})
}

func TestTheFirstNodeWorksButItsCallsAreIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 2}), t}
		n := w.Node(1)
		w.Node(2).Start()
		w.Node(2).Kill() // its machine refuses connections
		n.Start()
		w.Sleep(joinTime)
		w.must(n, "state put flags a on")
		for _, command := range []string{
			"multicall demo.echo", "multicall --stream demo.echo", "abcast demo.echo", "state get flags a",
		} {
			w.awaitOutput(n, 0, command, term.Partial, "incomplete", w.Node(2).Address())
		}
		if n.Multicall().Complete() {
			t.Error("the results look complete")
		}
		w.Node(2).Start()
		w.awaitOutput(n, 2*joinTime, "multicall demo.echo", 0, "2 of 2")
	})
}

func TestTheMemberListIsCompleteWhenAwaitHasReturned(t *testing.T) {
	for _, asked := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			w := world{nodetest.New(t, nodetest.Options{Nodes: 2, NoApps: true}), t}
			w.Node(2).Start()
			w.Node(2).Kill()
			w.Node(1).Start()
			w.Sleep(20 * time.Second) // now it looks at discovery only once a second
			w.Node(2).Start()
			n := w.Node(asked)
			peers, err := n.Client().AwaitPeers(w.Context(), 3-asked)
			check(t, err)
			if said := w.must(n, "members"); !peers.Satisfied || strings.Contains(said, "incomplete") {
				t.Errorf("%s: after %+v: %s", n.Name, peers, said)
			}
		})
	}
}

func TestRequestsToARestartedNodeWaitForTheOthers(t *testing.T) {
	quick.SkipHeavy(t)
	for name, request := range map[string]func(t *testing.T, w world, n *nodetest.Node, app *nodetest.App){
		"multicall": func(t *testing.T, w world, _ *nodetest.Node, app *nodetest.App) {
			r, err := app.Multicall(t.Context(), "starling.ping", client.Payload{})
			check(t, err)
			if w.Verdicts(r); r.Snapshot.Incomplete != "" {
				t.Error(r.Snapshot.Incomplete)
			}
		},
		"command": func(t *testing.T, w world, n *nodetest.Node, _ *nodetest.App) {
			wantWords(t, "multicall", w.must(n, "multicall starling.ping"), "3 of 3")
		},
		"owner": func(t *testing.T, w world, _ *nodetest.Node, app *nodetest.App) {
			for i := range 20 {
				if m, err := app.Owner(t.Context(), fmt.Sprint(i)); err != nil || i == 0 && len(w.Node(3).Members()) < 3 {
					t.Fatalf("the owner is %v before the members are known: %v", m, err)
				}
			}
		},
		"casts in order": func(t *testing.T, w world, _ *nodetest.Node, app *nodetest.App) {
			var next atomic.Int64
			w.Node(1).Connect(client.Options{Handlers: 1}).Serve("count", func(_ context.Context, r *client.Request) (client.Payload, error) {
				if want := fmt.Sprint(next.Add(1) - 1); r.Payload.String() != want {
					t.Errorf("got cast %s, want %s", r.Payload, want)
				}
				return client.Payload{}, nil
			})
			for i := range 50 {
				check(t, app.Cast(t.Context(), "node-1", "count", client.Text(fmt.Sprint(i)), client.NoWait()))
			}
			if w.Sleep(3 * time.Second); next.Load() != 50 {
				t.Errorf("%d of 50 casts have arrived", next.Load())
			}
		},
		"read": func(_ *testing.T, w world, n *nodetest.Node, _ *nodetest.App) {
			for _, bucket := range bothKinds {
				w.must(n, "state get "+bucket+" a")
			}
		},
		"delete": func(t *testing.T, w world, _ *nodetest.Node, app *nodetest.App) {
			for _, bucket := range bothKinds {
				check(t, app.Bucket(bucket).Delete(t.Context(), "a"))
				w.awaitOutput(w.Node(1), spread, "state get "+bucket+" a", term.Error, "no key")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, inGroup, func(t *testing.T, w world) {
				w.put(w.Node(1), "a")
				for _, n := range w.Except(w.Node(1)) { // the two new nodes meet each other first
					n.Stop()
					w.Delay(w.Node(1), n, 100*time.Millisecond)
				}
				w.Node(2).Start()
				w.Node(3).Start()
				request(t, w, w.Node(3), w.Node(3).Connect(client.Options{}))
			})
		})
	}
}

func TestNewNodesThatCannotReachTheOldOneNeverLookComplete(t *testing.T) {
	inCluster(t, inGroup, func(t *testing.T, w world) {
		old, n := w.Node(1), w.Node(3)
		w.put(old, "a")
		w.put(old, "gone")
		w.Sleep(spread)
		m, err := n.Client().Bucket("flags").Mirror(t.Context())
		check(t, err)
		members := w.Watch(n)
		w.Partition(old)
		w.must(old, "state delete flags gone")
		w.Node(2).Restart()
		n.Restart()
		app := n.Connect(client.Options{})

		w.awaitOutput(n, 0, "check", term.Findings, "the sidecar is running")
		began := time.Now()
		_, err = app.Multicall(t.Context(), nodetest.EchoMethod, client.Payload{}, client.Timeout(time.Second))
		if wantCode(t, "multicall", err, "NOT_JOINED"); time.Since(began) > time.Second {
			t.Errorf("the multicall took %v", time.Since(began))
		}
		wantCode(t, "put", app.Bucket("flags").Put(t.Context(), "b", client.Text("on")), "NOT_JOINED")
		members.Want("down", old.Name, 0)

		w.awaitPhase(n, life.SilentFor, life.Isolated)
		for _, command := range []string{"multicall demo.echo", "call --key k demo.echo", "state get flags a", "state list flags", "state list", "state conflicts"} {
			w.awaitOutput(n, 2*time.Second, command, term.Partial, "incomplete", old.Address())
		}
		w.awaitOutput(n, spread, "check", term.Findings, "has not reached", old.Address())
		wantWords(t, "status", oneLine(w.must(n, "status")), "phase isolated", "majority no")
		if _, err := app.Bucket("flags").Entries(t.Context()); !errors.Is(err, client.ErrIncomplete) {
			t.Errorf("entries: %v", err)
		}
		if _, err := app.Conflicts(t.Context(), "flags"); !errors.Is(err, client.ErrIncomplete) {
			t.Errorf("conflicts: %v", err)
		}
		if _, list, err := app.ListMembers(t.Context()); list.Incomplete == "" {
			t.Errorf("the member list looks complete: %+v, %v", list, err)
		}
		byKey := &starlingv1.CastRequest{Method: nodetest.EchoMethod, Target: &starlingv1.CastRequest_Key{Key: &starlingv1.Key{Key: "k"}}}
		if r, err := cli.Connect(n.Socket()).Cast(w.Context(), byKey); r.GetIncomplete() == "" {
			t.Errorf("a cast by key looks complete: %v, %v", r, err)
		}
		wantCode(t, "delete", app.Bucket("flags").Delete(t.Context(), "a"), "NOT_JOINED")
		w.put(n, "b")
		if w.Sleep(spread); len(m.All()) != 3 || m.Incomplete() == "" {
			t.Errorf("the mirror has %v, and lacks %q", m.All(), m.Incomplete())
		}
		if status, _ := n.Probe("/readyz"); status == 200 {
			t.Error("R12: the node is ready without the entries")
		}

		w.Heal()
		w.awaitPhase(n, 30*time.Second, life.Joined)
		if w.Sleep(spread); len(m.All()) != 2 || m.Get("gone") != nil || m.Incomplete() != "" {
			t.Errorf("after the partition, the mirror has %v, and lacks %q", m.All(), m.Incomplete())
		}
	})
}

func TestAfterAMinuteANodeWithoutItsPeerIsOneSideOfAPartition(t *testing.T) {
	quick.SkipHeavy(t)
	for name, stop := range map[string]func(world){
		"the machine is off": func(w world) { w.Partition(w.Node(1)) },
		"the port is closed": func(w world) {
			w.Node(2).Start()
			w.Node(2).Kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := world{nodetest.New(t, nodetest.Options{Nodes: 2}), t}
				n, ctx := w.Node(1), t.Context()
				stop(w)
				n.Start()
				w.Sleep(life.AloneAfter - 5*time.Second)
				w.awaitOutput(n, 0, "abcast demo.echo", term.Partial, "incomplete")
				w.Sleep(10 * time.Second)

				w.awaitOutput(n, 0, "abcast demo.echo", term.OK, "incomplete: partition: ", w.Node(2).Address())
				for _, command := range []string{
					"state put flags a on", "state get flags a", "state list", "state conflicts", "state delete flags b",
					"state delete flags --prefix a", "multicall demo.echo --min-replies 1", "call --key k demo.echo",
				} {
					w.must(n, command)
				}
				w.awaitOutput(n, 0, "multicall demo.echo", term.Partial, "incomplete: partition: ")
				w.awaitOutput(n, 0, "state get flags a", term.Error, "has no key")
				app := n.Client()
				_, ownerErr := app.Owner(ctx, "k")
				_, entriesErr := app.Bucket("flags").Entries(ctx)
				_, conflictsErr := app.Conflicts(ctx, "flags")
				check(t, errors.Join(ownerErr, entriesErr, conflictsErr))
				for _, err := range app.MulticallStream(ctx, nodetest.EchoMethod, client.Payload{}) {
					check(t, err)
				}
				if n.Multicall().Snapshot.Incomplete == "" {
					t.Error("the results are not marked as incomplete")
				}

				w.Heal()
				w.Node(2).Start()
				w.awaitPhase(n, time.Minute, life.Joined)
				w.awaitOutput(n, restart.Arrival, "multicall demo.echo", term.OK, "2 of 2") // it waits for workers
				if why := n.Multicall().Snapshot.Incomplete; why != "" {
					t.Errorf("with both nodes, the results are incomplete: %s", why)
				}
			})
		})
	}
}

func TestThePhaseIsNotJoinedBeforeTheNodeHasJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := "bootstrap: {expect: 3}"
		w := world{nodetest.New(t, nodetest.Options{Nodes: 3, NoApps: true, Config: config}), t}
		w.Node(3).Start()
		w.Node(3).Kill()
		w.Node(1).Start()
		w.Node(2).Start()
		w.Sleep(10 * time.Second)
		w.awaitOutput(w.Node(1), 0, "status", term.OK, "isolated")
		w.Node(3).Start()
		w.awaitPhase(w.Node(1), 10*time.Second, life.Joined)
	})
}

func TestOnlyAMajorityBeginsWithoutASilentAddress(t *testing.T) {
	quick.SkipHeavy(t)
	for running, want := range map[int]life.Phase{1: life.Isolated, 2: life.Joined} {
		synctest.Test(t, func(t *testing.T) {
			w := world{nodetest.New(t, nodetest.Options{Nodes: 3}), t}
			w.Partition(w.Nodes()[:running]...)
			for _, n := range w.Nodes()[:running] {
				n.Start()
			}
			w.Sleep(life.AloneAfter + 5*time.Second)
			w.awaitPhase(w.Node(running), 0, want)
		})
	}
}

func TestAMirrorSurvivesTheRestartOfANodeWithoutDiscovery(t *testing.T) {
	seed := func(n *nodetest.Node) string { return map[string]string{"node-1": "discovery: {sources: []}"}[n.Name] }
	inCluster(t, nodetest.Options{Nodes: 2, ConfigOf: seed}, func(t *testing.T, w world) {
		n := w.Node(1)
		w.must(n, "state put flags a on")
		w.awaitOutput(w.Node(2), 5*time.Second, "state get flags a", 0, "on") // a crash can lose a write that has not left the node
		m, err := n.Client().Bucket("flags").Mirror(t.Context())
		check(t, err)
		n.Restart()
		for range 150 {
			if w.Sleep(100 * time.Millisecond); m.Get("a") == nil {
				t.Fatal("the mirror has lost the entry")
			}
		}
	})
}

func TestTheOthersFindARestartedNodeWithoutDiscovery(t *testing.T) {
	quick.SkipHeavy(t)
	const nextProbe = 1200 * time.Millisecond // the others probe the address only after the earlier process is down
	seed := func(n *nodetest.Node) string { return map[string]string{"node-1": "discovery: {sources: []}"}[n.Name] }
	for how, end := range map[string]func(*nodetest.Node){"stop": (*nodetest.Node).Stop, "kill": (*nodetest.Node).Kill} {
		for _, away := range []time.Duration{0, 5 * time.Second, 3 * time.Minute} {
			t.Run(fmt.Sprint(how, " for ", away), func(t *testing.T) {
				inCluster(t, nodetest.Options{Nodes: 4, ConfigOf: seed}, func(t *testing.T, w world) {
					n := w.Node(1)
					w.must(w.Node(2), "state put flags a on")
					w.awaitOutput(n, 5*time.Second, "state get flags a", 0, "on")
					m, err := n.Connect(client.Options{}).Bucket("flags").Mirror(t.Context())
					check(t, err)
					end(n)
					w.Sleep(away)
					n.Start()
					w.awaitOutput(n, crashIsDown+nextProbe+joinTime, "state get flags a", 0, "on")
					w.must(w.Node(2), "state put flags b on")
					for range 150 {
						if w.Sleep(100 * time.Millisecond); m.Get("a") == nil {
							t.Fatal("the mirror has lost the entry")
						}
					}
					if m.Get("b") == nil {
						t.Error("the mirror lacks the new entry")
					}
				})
			})
		}
	}
}

func TestASlowTransferIsWaitedFor(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		const entries = 60
		old := w.Node(1)
		for i := range entries {
			check(t, old.Client().Bucket("flags").Put(t.Context(), fmt.Sprint(i), client.Text(strings.Repeat("x", 60_000))))
		}
		w.must(old, "fault bandwidth * 48KiB --direction out --for 10m")
		n, began := w.Add("new"), time.Now()
		n.Start()
		w.Await("it is ready", 5*time.Minute, func() error {
			if status, body := n.Probe("/readyz"); status != 200 {
				return errors.New(body)
			}
			return nil
		})
		if got, err := n.Client().Bucket("flags").Entries(t.Context()); err != nil || len(got) != entries || time.Since(began) < life.AloneAfter {
			t.Errorf("R12: ready after %v with %d of %d entries: %v", time.Since(began), len(got), entries, err)
		}
	})
}

func TestALeavingNodeLosesNoAcknowledgedWrite(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, inGroup, func(t *testing.T, w world) {
		var acknowledged atomic.Int64
		for _, n := range w.Except(w.Node(1)) { // they leave together
			w.Go(func() {
				hurried := client.Timeout(200 * time.Millisecond) // there is no next sidecar to wait for
				for ; ; <-time.After(3 * time.Millisecond) {
					if _, err := n.Client().Bucket("visits@shop").Add(t.Context(), "all", 1, hurried); err != nil {
						wantCode(t, "add", err, "SHUTTING_DOWN")
						return
					}
					acknowledged.Add(1)
				}
			})
		}
		w.Sleep(100 * time.Millisecond)
		w.Node(2).Terminate()
		w.Node(3).Stop()
		check(t, w.Node(2).Wait())
		if got, want := strings.TrimSpace(w.must(w.Node(1), "state get visits@shop all")), fmt.Sprint(acknowledged.Load()); got != want {
			t.Errorf("R13: the counter is %s, want %s", got, want)
		}
	})
}

func TestALeavingNodeHandsOverWhatOnlyItHas(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		const entries = 40
		old := w.Node(1)
		for i := range entries {
			check(t, old.Client().Bucket("flags").Put(t.Context(), fmt.Sprint(i), client.Text(strings.Repeat("x", 60_000))))
		}
		w.must(old, "fault bandwidth * 1024KiB --direction out")
		n := w.Add("new")
		n.Start()
		w.awaitComplete(2 * time.Second)
		old.Stop()
		if got, err := n.Client().Bucket("flags").Entries(t.Context()); err != nil || len(got) != entries {
			t.Errorf("R13: %d of %d entries were handed over: %v", len(got), entries, err)
		}
	})
}

func TestALeavingNodeLogsWhatItCouldNotHandOver(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, inGroup, func(t *testing.T, w world) {
		n := w.Node(3)
		w.Partition(n)
		w.put(n, "lost")
		n.Stop()
		wantWords(t, "the log", n.Log(), "not handed over", "flags/lost flags@shop/lost")
	})
}

func TestALeavingNodePromisesTheReturnOfEntriesOnlyIfTheyReturn(t *testing.T) {
	quick.SkipHeavy(t)
	options := nodetest.Options{Nodes: 2, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		return fmt.Sprintf("state: {folder: %q}", stateFolder(n))
	}}
	for said, canSave := range map[string]bool{"are saved": true, "could not be saved": false} {
		inCluster(t, options, func(t *testing.T, w world) {
			n := w.Node(2)
			w.Partition(n)
			w.must(n, "state put flags last on")
			if !canSave { // root ignores permissions, but cannot create a file below another one
				check(t, os.RemoveAll(stateFolder(n)))
				check(t, os.WriteFile(stateFolder(n), nil, 0o600))
			}
			n.Stop()
			log := n.Log()
			wantWords(t, "the log", log, "not handed over", "flags/last", said)

			w.Heal()
			n.Start()
			w.Sleep(10 * time.Second)
			got, code := w.run(n, "state get flags last")
			if isPromised := strings.Contains(log, "they return"); isPromised != canSave || isPromised != (code == 0) {
				t.Errorf("got %q and the exit code %d after this log:\n%s", got, code, log)
			}
		})
	}
}

// leaders runs one candidate on each node. Its work needs some time to stop.
type leaders struct {
	now, terms atomic.Int64
	last       atomic.Pointer[nodetest.Node]
}

func (l *leaders) apply(ctx context.Context, w world, n *nodetest.Node, stopping time.Duration) {
	w.Go(func() {
		_ = n.Client().Lead(ctx, "job", func(ctx context.Context) error {
			if l.terms.Add(1); l.now.Add(1) > 1 {
				w.t.Errorf("%s leads together with %s", n.Name, l.last.Load().Name)
			}
			l.last.Store(n)
			<-ctx.Done()
			<-time.After(stopping)
			l.now.Add(-1)
			return nil
		})
	})
	w.Sleep(spread)
}

func TestLeadersDoNotOverlapDuringAnOrderlyReplacement(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		var l leaders
		first, end := context.WithCancel(t.Context())
		l.apply(first, w, w.Node(1), 3*time.Second)
		for _, n := range w.Except(w.Node(1)) {
			l.apply(t.Context(), w, n, 3*time.Second)
		}
		end() // the application ends
		w.Sleep(4 * time.Second)
		for range 3 { // the sidecar ends
			n := l.last.Load()
			n.Stop()
			n.Start()
			w.Sleep(3 * time.Second)
		}
		if got := l.terms.Load(); got != 5 {
			t.Errorf("%d terms, want 5", got)
		}
		w.Node(2).Client().Kill() // so that no work begins at the end of the test
		w.Node(3).Client().Kill()
	})
}

func TestANewcomerDoesNotDisplaceTheLeader(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		var l, apart leaders
		first, end := context.WithCancel(t.Context())
		l.apply(first, w, w.Node(1), 0)
		l.apply(t.Context(), w, w.Node(2), 0)
		end()
		n := w.Node(3)
		w.Partition(n)
		n.Restart()
		apart.apply(t.Context(), w, n, 0)
		if w.Sleep(life.SilentFor - 2*spread); apart.terms.Load() > 0 {
			t.Error("the newcomer leads while it looks for its cluster")
		}
		w.Sleep(5 * time.Second)
		w.Heal()
		w.awaitPhase(n, 30*time.Second, life.Joined)
		if w.Sleep(10 * time.Second); l.terms.Load() != 2 || l.now.Load() != 1 || apart.now.Load() != 0 {
			t.Errorf("%d terms; now %d old and %d new nodes lead", l.terms.Load(), l.now.Load(), apart.now.Load())
		}
	})
}

// The peer can be lost at any step, also after it has sent the entries and before it has sent the members. The other node is
// not reachable until then, so that it cannot take over earlier.
func TestANewNodeJoinsAlthoughItLosesItsFirstPeer(t *testing.T) {
	quick.SkipHeavy(t)
	const delay = 20 * time.Millisecond
	for after := time.Duration(0); after <= 5*delay; after += delay {
		inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(_ *testing.T, w world) {
			n := w.Add("new")
			w.Delay(n, w.Node(1), delay)
			w.Cut(n, w.Node(2))
			n.Start()
			w.Await("the new node has a peer", 10*time.Second, func() error { return hasWords(n.Log(), "peer connected") })
			w.Sleep(after)
			w.Node(1).Kill()
			w.Heal()
			w.awaitPhase(n, 10*time.Second, life.Joined)
		})
	}
}

func TestAWriteThatTimesOutWhileTheNodeJoinsIsNoSuccess(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		w.Partition(w.Node(3))
		w.Node(3).Kill()
		w.Node(3).Start()
		b, soon := w.Node(3).Client().Bucket("b"), client.Timeout(time.Second)
		_, errAdd := b.Add(t.Context(), "k", 1, soon)
		errPut := b.Put(t.Context(), "k", client.Text("v"), soon)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if errDelete := b.Delete(ctx, "k"); errAdd == nil || errPut == nil || errDelete == nil {
			t.Errorf("Add returned %v, Put %v, and Delete %v", errAdd, errPut, errDelete)
		}
	})
}
