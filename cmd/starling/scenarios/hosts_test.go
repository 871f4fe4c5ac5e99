package scenarios

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/strategies/static"
)

// hostList is a complete static list of three names. The function returns the address that one node gets for a name,
// or an empty string.
type hostList func(asker, host string) string

func (hostList) Validate() error { return nil }

func (l hostList) Source(self discovery.Sidecar) (discovery.Source, error) {
	cfg := static.Default()
	cfg.Complete = true
	cfg.Contacts = []string{"node-1:7827", "node-2:7827", "node-3:7827"}
	source, err := cfg.Source(self)
	if err != nil {
		return source, err
	}
	s, err := static.New(cfg, func(_ context.Context, host string) ([]netip.Addr, error) {
		if ip := l(self.Name, host); ip != "" {
			return []netip.Addr{netip.MustParseAddr(ip)}, nil
		}
		return nil, discovery.Classed(discovery.NotFound, "no such host")
	})
	source.Strategy = s
	source.Refresh = s.Refresh
	return source, err
}

func (l hostList) options() nodetest.Options {
	sources := []config.Source{{Kind: "static", Options: l}}
	return nodetest.Options{Nodes: 3, Config: "discovery: {sources: []}", Sources: sources}
}

func TestCallsChecksAndTheMajorityMatchAHostByName(t *testing.T) {
	quick.SkipHeavy(t)
	for name, isWrong := range map[string]func(asker, host string) bool{
		"own name": func(asker, host string) bool { return asker == host },
		"moved":    func(_, host string) bool { return host == "node-3" },
	} {
		list := hostList(func(asker, host string) string {
			if isWrong(asker, host) {
				return "10.0.9.9"
			}
			return strings.Replace(host, "node-", "10.0.0.", 1)
		})
		t.Run(name, func(t *testing.T) {
			inCluster(t, list.options(), func(t *testing.T, w world) {
				w.Sleep(70 * time.Second) // a source may lack this node for a minute
				for _, n := range w.Nodes() {
					wantWords(t, "the call", w.must(n, "multicall demo.echo"), "3 of 3 replied")
					if said, _ := w.run(n, "check"); strings.Count(said, "\nfail") > 1 { // the virtual clock fails one
						t.Error(said)
					}
				}
				w.Node(3).Kill()
				w.Sleep(70 * time.Second)
				w.awaitOutput(w.Node(1), spread, "multicall demo.echo", term.Partial, "2 of 3 replied", "node-3")
				wantWords(t, "the status", oneLine(w.must(w.Node(1), "status")), "majority yes", "1 down")
			})
		})
	}
}

func TestANodeThatResolvesNoNameIsNotTheWholeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, hostList(func(_, _ string) string { return "" }).options())
		w.Sleep(3 * spread)
		w.awaitOutput(w.Node(1), 2*spread, "multicall demo.echo --timeout 1s", term.Partial,
			"1 of 3 replied", "node-2:7827", "does not resolve")
		wantWords(t, "the status", oneLine(w.must(w.Node(1), "status")), "majority no")
	})
}

func TestAReloadAppliesTheContactsOfACompleteList(t *testing.T) {
	list := completeStaticList
	o := nodetest.Options{Nodes: 3, ConfigOf: func(*nodetest.Node) string { return list }}
	inCluster(t, o, func(t *testing.T, w world) {
		w.Node(3).Stop()
		for _, step := range []struct{ third, want string }{
			{"", "2 of 2"}, {`, "10.0.0.4:7827"`, "2 of 3"}, {`, "bad:port"`, "2 of 3"}, {"", "2 of 2"},
		} {
			list = strings.Replace(completeStaticList, `, "10.0.0.3:7827"`, step.third, 1)
			w.Node(1).Reconfigure()
			w.Sleep(4 * spread)
			said, _ := w.run(w.Node(1), "multicall demo.echo --timeout 1s")
			wantWords(t, list, said, step.want)
		}
		if strings.Contains(w.Node(1).Log(), "need a restart") {
			t.Error("the node asks for a restart")
		}
	})
}

func TestARestartedSeedDialsItsSavedMembersInParallel(t *testing.T) {
	quick.SkipHeavy(t)
	for _, survivors := range []int{0, 1} {
		o := nodetest.Options{Nodes: 10, ConfigOf: func(n *nodetest.Node) string {
			seed := "10.0.0.1:7827"
			if n.Name == "node-1" {
				seed = n.Address()
			}
			return fmt.Sprintf("discovery: {sources: [{kind: static, contacts: [%q]}]}", seed)
		}}
		inCluster(t, o, func(t *testing.T, w world) {
			lost := w.Nodes()[1+survivors:]
			w.Node(1).Stop()
			seed := w.Add("node-1")
			check(t, os.Rename(w.Node(1).MembersFile(), seed.MembersFile()))
			w.Partition(lost...)
			seed.Start()
			said, _ := w.run(seed, "multicall demo.echo --timeout 1900ms")
			wantWords(t, "the first call", oneLine(said), []string{"1 of 1 replied", "node-2 replied"}[survivors])
		})
	}
}
