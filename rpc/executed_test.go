package rpc_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

var absenceSeeds = flag.Uint64("absences", 1, "the number of random clusters for each set of absent instances")

// An absence is the reason why an instance has no sidecar, as far as a caller knows.
type absence string

const (
	neverJoined absence = "new"
	longDown    absence = "longDown"
	justDown    absence = "down"
	hasLeft     absence = "left"
)

// This package and the overlay both decide which processes get a call, so the test needs whole nodes. Sidecars start
// unseen by the caller, where its forwarded calls can reach them.
func TestNoProcessRunsACallThatReportsNoForItsName(t *testing.T) {
	quick.SkipHeavy(t)
	kinds := []absence{neverJoined, longDown, justDown, hasLeft}
	for n, first := range kinds {
		for _, second := range kinds[n:] {
			if testing.Short() && second != justDown { // with such a member, a call can omit its list of targets
				continue
			}
			for seed := range *absenceSeeds {
				t.Run(fmt.Sprint(first, "-", second, "-", seed), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkUnseenStarts(t, seed+1, first, second) })
				})
			}
		}
	}
}

// A witnessed cluster knows where each call has run.
type witnessed struct {
	*nodetest.Cluster

	ran sync.Map // by the name or address of the node, followed by the payload
}

func (w *witnessed) start(n *nodetest.Node) {
	n.Start()
	n.Connect(client.Options{}).Serve("m", func(ctx context.Context, r *client.Request) (client.Payload, error) {
		w.ran.Store(n.Name+r.Payload.String(), true)
		w.ran.Store(n.Address()+r.Payload.String(), true)
		return nodetest.Echo(ctx, r)
	})
}

func (w *witnessed) listAll(n *nodetest.Node) string {
	var list []string
	for _, other := range w.Nodes() {
		list = append(list, other.Address())
	}
	path := n.WriteFile("peers", strings.Join(list, "\n"))
	return "discovery: {sources: [{kind: file, format: list, path: '" + path + "'}]}"
}

// prepare starts the nodes, and gives each of the first ones its absence.
func (w *witnessed) prepare(nodes []*nodetest.Node, absences []absence) {
	const settle = 10 * time.Second
	for i, n := range nodes {
		if i >= len(absences) || absences[i] != neverJoined {
			w.start(n)
		}
	}
	w.Sleep(2 * settle) // nodes wait for a listed one before they count as joined
	for i, a := range absences {
		switch a {
		case neverJoined:
		case longDown:
			nodes[i].Kill()
			w.Sleep(settle + protocol.RecentlyDown)
		case justDown:
			nodes[i].Kill()
			w.Sleep(settle)
		case hasLeft:
			nodes[i].Stop()
		}
	}
}

func checkUnseenStarts(t *testing.T, seed uint64, absences ...absence) {
	const (
		size = 12 // with fewer targets, a caller sends the request to each one itself
		lag  = 2 * time.Second
	)
	w := &witnessed{}
	w.Cluster = nodetest.New(t, nodetest.Options{Nodes: size, NoApps: true, Seed: seed, ConfigOf: w.listAll})
	nodes := w.Nodes()
	rand.New(rand.NewPCG(seed, 0)).Shuffle(size, func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
	w.prepare(nodes, absences)
	caller := nodes[size-1]
	for _, n := range w.Except(caller) {
		w.Delay(n, caller, lag)
	}
	for _, n := range nodes[:len(absences)] {
		w.start(n)
	}
	w.Sleep(lag / 2)
	results := callInEachWay(t, caller.Client(), lag/4)
	w.Sleep(lag)
	for way, verdicts := range results {
		denied := slices.DeleteFunc(verdicts, func(v client.NodeVerdict) bool { return v.Executed != client.No })
		if len(denied) < len(absences) {
			t.Errorf("%s: the caller has seen a start, so the test shows nothing: %+v", way, denied)
		}
		for _, v := range denied {
			if _, hasRun := w.ran.Load(v.Name + way); hasRun {
				t.Errorf("%s: %s ran it, but has the result %+v", way, v.Name, v)
			}
		}
	}
}

// callInEachWay makes several calls at the same time, and returns their results by their payloads.
func callInEachWay(t *testing.T, app *nodetest.App, timeout time.Duration) map[string][]client.NodeVerdict {
	var mu sync.Mutex
	var calls sync.WaitGroup
	results := map[string][]client.NodeVerdict{}
	for way, option := range map[string]client.CallOption{
		"default": client.Require(""), "require": client.Require("serving"), "selector": client.Serving("m"),
		"rolling": client.Batch(100), "abcast": client.ConfirmHandler(),
	} {
		send := app.Multicall
		if way == "abcast" {
			send = app.Abcast
		}
		calls.Go(func() {
			r, err := send(t.Context(), "m", client.Text(way), option, client.Timeout(timeout))
			if err != nil {
				t.Errorf("%s: %v", way, err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			results[way] = r.Verdicts
		})
	}
	calls.Wait()
	return results
}
