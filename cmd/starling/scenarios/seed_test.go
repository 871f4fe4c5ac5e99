package scenarios

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/strategies/static"
)

// namedSeed is a static list with one host name, which leads to node-1 at first.
type namedSeed struct {
	others  []string // further contacts
	movedTo atomic.Pointer[netip.AddrPort]
	lookups atomic.Int32
}

func (*namedSeed) Validate() error { return nil }

func (s *namedSeed) Source(discovery.Sidecar) (discovery.Source, error) {
	cfg := static.Default()
	cfg.Contacts = append([]string{"seed:7827"}, s.others...)
	cfg.Refresh = time.Hour
	strategy, err := static.New(cfg, func(context.Context, string) ([]netip.Addr, error) {
		s.lookups.Add(1)
		if to := s.movedTo.Load(); to != nil {
			return []netip.Addr{to.Addr()}, nil
		}
		return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
	})
	if err != nil {
		return discovery.Source{}, err
	}
	return discovery.Source{Strategy: strategy, SelfOptional: true, Refresh: strategy.Refresh}, nil
}

func (s *namedSeed) options() nodetest.Options {
	sources := []config.Source{{Kind: "static", Options: s}}
	return nodetest.Options{Nodes: 6, Config: "discovery: {sources: []}", Sources: sources}
}

func TestMembersFindTheReplacementOfTheirOnlySeed(t *testing.T) {
	quick.SkipHeavy(t)
	for _, end := range []func(*nodetest.Node){(*nodetest.Node).Stop, (*nodetest.Node).Kill} {
		seed := &namedSeed{}
		inCluster(t, seed.options(), func(t *testing.T, w world) {
			end(w.Node(1))
			w.Sleep(time.Minute)
			next := w.Add("next")
			seed.movedTo.Store(new(netip.MustParseAddrPort(next.Address())))
			w.Sleep(time.Minute) // a machine has its name before its sidecar runs
			next.Start()
			w.Sleep(1500 * time.Millisecond)
			if r := next.Multicall(); r.Summary.Replied != 6 {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestARetiredSeedCausesNoLastingLookups(t *testing.T) {
	quick.SkipHeavy(t)
	for after, seed := range map[time.Duration]*namedSeed{
		spread:                        {others: []string{"10.0.0.2:7827"}},
		spread + restart.ExpectedBack: {},
	} {
		inCluster(t, seed.options(), func(t *testing.T, w world) {
			w.Node(1).Stop()
			w.Sleep(after)
			seed.lookups.Store(0)
			w.Sleep(10 * time.Second)
			if n := seed.lookups.Load(); n > 0 {
				t.Errorf("%d lookups after %v", n, after)
			}
		})
	}
}

func TestCallsNameTheMembersThatAreNotBackFromAJointRestart(t *testing.T) {
	quick.SkipHeavy(t)
	for _, end := range sidecarEnds {
		inCluster(t, (&namedSeed{}).options(), func(t *testing.T, w world) {
			w.Sleep(time.Minute)
			late := w.Node(6)
			each(w.Nodes(), end)
			each(w.Except(late), (*nodetest.Node).Start)
			w.Sleep(restart.Return / 2)
			if r := w.Node(1).Multicall(); r.Err() == nil || !slices.Equal(r.LeftOut, []string{"node-6"}) {
				t.Errorf("during the restart: %+v", r)
			}
			w.Sleep(restart.Return)
			if r := w.Node(1).Multicall(); r.Err() == nil || !slices.Equal(r.LeftOut, []string{"node-6"}) {
				t.Errorf("after the restart: %+v", r)
			}
		})
	}
}
