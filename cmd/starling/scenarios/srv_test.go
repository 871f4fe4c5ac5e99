package scenarios

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

// srvTargets reports three targets as the source dns does, which cannot run in virtual time.
type srvTargets struct {
	prefix         string // of their names, before the number
	isSample       bool
	isThirdDeleted atomic.Bool // its SRV record remains
	isThirdMoved   atomic.Bool // to the fourth machine
}

func (*srvTargets) Validate() error { return nil }

func (s *srvTargets) Source(self discovery.Sidecar) (discovery.Source, error) {
	poll := discovery.NewPoll(time.Second, time.Second, time.Second, func(context.Context) discovery.Round {
		return discovery.Round{Seen: s.seenBy(self.Name)}
	})
	return discovery.Source{Strategy: poll, Refresh: poll.Refresh}, nil
}

func (s *srvTargets) seenBy(asker string) discovery.Observation {
	var list discovery.Complete
	for n := 1; n <= 3; n++ {
		host, addr := fmt.Sprint(s.prefix, n), fmt.Sprintf("10.0.0.%d:7827", n)
		if n == 3 && s.isThirdMoved.Load() {
			addr = "10.0.0.4:7827"
		}
		if host == asker {
			addr = "127.0.1.1:7827" // as on Debian
		}
		h := discovery.HostEntry{Name: host + ".test:7827", Addressless: n == 3 && s.isThirdDeleted.Load()}
		if !h.Addressless {
			h.Keys = []string{h.Name}
			list.Candidates = append(list.Candidates, discovery.Candidate{Key: h.Name, Addrs: []string{addr}})
		}
		list.Hosts = append(list.Hosts, h)
	}
	if s.isSample {
		return discovery.Partial{Candidates: list.Candidates, Hosts: list.Hosts, Sample: true, Unproven: true}
	}
	return list
}

func TestAnSRVTargetThatLosesItsAddressIsNamedAndItsMemberIsForgotten(t *testing.T) {
	quick.SkipHeavy(t)
	for name, targets := range map[string]*srvTargets{
		"names of the nodes": {prefix: "node-"},
		"other names":        {prefix: "host-"},
		"samples":            {prefix: "node-", isSample: true},
	} {
		sources := []config.Source{{Kind: "dns", Options: targets}}
		o := nodetest.Options{Nodes: 3, Config: "discovery: {sources: []}", Sources: sources}
		t.Run(name, func(t *testing.T) {
			inCluster(t, o, func(t *testing.T, w world) {
				const call = "multicall demo.echo --require all"
				caller, third := w.Node(1), targets.prefix+"3.test:7827"
				wantWords(t, "the call", w.must(caller, call), "3 of 3 replied")

				targets.isThirdDeleted.Store(true)
				w.Sleep(time.Minute)
				if said := w.must(caller, call); strings.Contains(said, third) {
					t.Errorf("a member that replies must not be left out:\n%s", said)
				}
				said, _ := w.run(caller, "check")
				wantWords(t, "the check", oneLine(said), "fail every SRV target has an address", third)

				w.Node(3).Kill()
				w.Sleep(3 * time.Minute)
				w.wantListed(false, w.Node(3), caller)
				w.wantMajority(true, caller)
				wantWords(t, "the call", w.must(caller, call), "2 of 2 replied", third)
			})
		})
	}
}

func TestACallAwaitsTheSuccessorAtTheNewAddressOfAnSRVTarget(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range map[string]func(world){
		"crashed": func(w world) { w.Node(3).Kill() },
		"terminated": func(w world) {
			w.must(w.Node(3), "drain --terminating")
			w.Node(3).Stop()
		},
	} {
		targets := &srvTargets{prefix: "node-"}
		sources := []config.Source{{Kind: "dns", Options: targets}}
		o := nodetest.Options{Nodes: 3, Config: "discovery: {sources: []}", Sources: sources}
		t.Run(name, func(t *testing.T) {
			inCluster(t, o, func(t *testing.T, w world) {
				w.Sleep(time.Minute)
				end(w)
				targets.isThirdMoved.Store(true)
				w.Sleep(2 * time.Second)

				successor := w.Add("node-3")
				w.Go(func() {
					time.Sleep(time.Second)
					successor.Start()
				})
				said, _ := w.run(w.Node(1), "multicall demo.echo")
				w.Sleep(time.Second) // the successor also starts if the call has not waited
				wantWords(t, "the call", said, "3 of 3 replied")
			})
		})
	}
}
