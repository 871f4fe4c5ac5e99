package scenarios

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/strategies/static"
)

// reloadShows is the time in which a node applies a changed file.
const reloadShows = 4 * time.Second

// contactList is a static list that all nodes share.
type contactList struct {
	numbers []int  // of the nodes
	keys    string // more keys of the source, each with a comma before it
}

func (l *contactList) options(nodes int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, ConfigOf: func(*nodetest.Node) string {
		var contacts []string
		for _, n := range l.numbers {
			contacts = append(contacts, fmt.Sprintf(`"10.0.0.%d:7827"`, n))
		}
		return fmt.Sprintf("discovery: {sources: [{kind: static, contacts: [%s]%s}]}", strings.Join(contacts, ", "), l.keys)
	}}
}

func (l *contactList) change(w world, numbers ...int) {
	l.numbers = numbers
	for _, n := range w.Nodes() {
		n.Reconfigure()
	}
	w.Sleep(reloadShows)
}

// expectOutcome makes a call without options.
func (w world) expectOutcome(n *nodetest.Node, want, when string) {
	w.t.Helper()
	said, _ := w.run(n, "multicall demo.echo -o json")
	if !strings.Contains(strings.ReplaceAll(said, " ", ""), `"outcome":"`+want+`"`) {
		w.t.Fatalf("%s: want the outcome %s: %s", when, want, oneLine(said))
	}
}

func (w world) expectStatus(n *nodetest.Node, words ...string) {
	w.t.Helper()
	wantWords(w.t, "the status", oneLine(w.must(n, "status")), words...)
}

// sidecarEnds has the ways in which a sidecar goes while its application stays.
var sidecarEnds = map[string]func(*nodetest.Node){"down": (*nodetest.Node).Kill, "left": (*nodetest.Node).Stop}

func TestAContactThatHasNeverRunFailsCallsUnlessTheContactsAreSeeds(t *testing.T) {
	for name, c := range map[string]struct {
		list            contactList
		outcome, status string
	}{
		"expected": {contactList{numbers: []int{1, 2, 9}}, "some", "contacts expected"},
		"complete": {contactList{[]int{1, 2, 9}, ", complete: true"}, "some", "contacts complete"},
		"explicit": {contactList{[]int{1, 2, 9}, ", complete: false"}, "all", "contacts seeds: complete is false"},
		"another":  {contactList{numbers: []int{1, 9}}, "some", "contacts expected"},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, c.list.options(2), func(_ *testing.T, w world) {
				w.Sleep(10 * time.Second)
				w.expectOutcome(w.Node(1), c.outcome, "one contact is missing")
				w.expectStatus(w.Node(1), c.status)
			})
		})
	}
}

func TestRemovingTheContactOfAnEndedMemberRepairsCallsForGood(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range sidecarEnds {
		for _, keys := range []string{"", ", complete: false"} {
			t.Run(name+keys, func(t *testing.T) {
				list := &contactList{[]int{1, 2}, keys}
				inCluster(t, list.options(2), func(_ *testing.T, w world) {
					end(w.Node(2))
					w.Sleep(hangIsDown)

					list.change(w, 1)
					w.expectOutcome(w.Node(1), "all", "after the removal")
					w.Sleep(5 * time.Minute)
					w.expectOutcome(w.Node(1), "all", "when discovery has forgotten the address")
					w.Node(1).Stop()
					w.Node(1).Start()
					w.Sleep(20 * time.Second)
					w.expectOutcome(w.Node(1), "all", "after a restart")
				})
			})
		}
	}
}

func TestANodeThatStartsAfterTheRemovalDoesNotCountTheMember(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range sidecarEnds {
		t.Run(name, func(t *testing.T) {
			list := &contactList{numbers: []int{1, 2, 3}}
			inCluster(t, list.options(3), func(_ *testing.T, w world) {
				end(w.Node(3))
				w.Sleep(hangIsDown)
				list.change(w, 1, 2)
				w.Sleep(10 * time.Second)

				w.Node(1).Stop()
				w.Node(1).Start()
				w.Sleep(2 * time.Minute)
				w.expectOutcome(w.Node(1), "all", "after a restart")
			})
		})
	}
}

func TestRemovingAContactThatIsNotBackFromAJointRestartRepairsCalls(t *testing.T) {
	list := &contactList{numbers: []int{1, 2}}
	inCluster(t, list.options(2), func(_ *testing.T, w world) {
		w.Sleep(10 * time.Second)
		w.Node(2).Stop()
		w.Node(1).Stop()
		w.Node(1).Start()
		w.Sleep(20 * time.Second)

		list.change(w, 1)
		w.expectOutcome(w.Node(1), "all", "after the removal")
	})
}

func TestRemovingAContactIsNoEvidenceForALaterCrash(t *testing.T) {
	quick.SkipHeavy(t)
	for name, remove := range map[string]func(world, *contactList){
		"while it lives": func(w world, list *contactList) { list.change(w, 1, 2) },
		"before it returns": func(w world, list *contactList) {
			w.Node(3).Kill()
			w.Sleep(hangIsDown)
			list.change(w, 1, 2)
			w.Node(3).Start()
			w.Sleep(10 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			list := &contactList{numbers: []int{1, 2, 3}}
			inCluster(t, list.options(3), func(_ *testing.T, w world) {
				remove(w, list)

				w.Node(3).Kill()
				w.Sleep(3 * time.Minute)
				w.expectOutcome(w.Node(1), "unknown", "after the crash")
				w.expectStatus(w.Node(1), "1 down")
			})
		})
	}
}

// movingSeed is a list of seeds with node-1, and a name that leads to node-3 until it moves.
type movingSeed struct{ hasMoved atomic.Bool }

func (*movingSeed) Validate() error { return nil }

func (s *movingSeed) Source(self discovery.Sidecar) (discovery.Source, error) {
	cfg := static.Default()
	cfg.Contacts, cfg.Seeds, cfg.Keep = []string{"10.0.0.1:7827", "seed:7827"}, true, 2*time.Minute
	source, err := cfg.Source(self)
	if err != nil {
		return source, err
	}
	strategy, err := static.New(cfg, func(context.Context, string) ([]netip.Addr, error) {
		if s.hasMoved.Load() {
			return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, nil
		}
		return []netip.Addr{netip.MustParseAddr("10.0.0.3")}, nil
	})
	source.Strategy, source.Refresh = strategy, strategy.Refresh
	return source, err
}

func TestTheFormerAddressOfASeedIsKeptAndIsNoEvidence(t *testing.T) {
	quick.SkipHeavy(t)
	seed := &movingSeed{}
	sources := []config.Source{{Kind: "static", Options: seed}}
	o := nodetest.Options{Nodes: 3, Config: "discovery: {sources: []}", Sources: sources}
	inCluster(t, o, func(t *testing.T, w world) {
		seed.hasMoved.Store(true)
		w.Sleep(time.Minute)
		expectListed := func(want float64) {
			t.Helper()
			if got := w.Node(1).Metrics()[`starling_discovery_candidates{source="static"}`]; got != want {
				t.Errorf("the source has %v addresses, want %v", got, want)
			}
		}
		expectListed(3)

		w.Node(3).Kill()
		w.Sleep(5 * time.Minute)
		expectListed(2)
		w.expectOutcome(w.Node(1), "unknown", "after the crash")
	})
}
