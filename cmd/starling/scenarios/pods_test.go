package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

// watchLag is the time after which all sidecars know a change of a pod.
const watchLag = 100 * time.Millisecond

// kube is a world whose nodes are pods. It plays the API server and the kubelet.
type kube struct {
	world

	routes func(name string) string // returns the YAML of the routes of a pod

	mu     sync.Mutex // guards the rest
	listed map[string]discovery.Candidate
	away   bool // the API server
	pods   map[string]*pod
}

type pod struct {
	*nodetest.Node

	app *memnet.Host

	ran map[string]int // by the body of the request; kube.mu guards it
}

const clearRoute = "[{method: clear, url: 'http://127.0.0.1:8080/'}]"

// onKubernetes runs a test with pods that are ready.
func onKubernetes(t *testing.T, names string, test func(t *testing.T, k *kube)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		k := &kube{listed: map[string]discovery.Candidate{}, pods: map[string]*pod{}, routes: func(string) string { return clearRoute }}
		k.world = world{t: t, Cluster: nodetest.New(t, nodetest.Options{
			NoApps: true, Sources: []config.Source{{Kind: "kubernetes", Options: k}},
			Config:   "discovery: {sources: []}\ngateway: {listen: ':7829', token: " + token + "}",
			ConfigOf: func(n *nodetest.Node) string { return "forward: " + k.routes(n.Name) },
		})}
		for name := range strings.FieldsSeq(names) {
			k.deploy(name)
		}
		k.Sleep(5 * time.Second)
		test(t, k)
	})
}

func (k *kube) Validate() error { return nil }

func (k *kube) Source(discovery.Sidecar) (discovery.Source, error) {
	return discovery.Source{Strategy: k}, nil
}

// Run reports the pods to one sidecar.
func (k *kube) Run(ctx context.Context, sink discovery.Sink) error {
	for last := ""; ; {
		k.mu.Lock()
		pods, away := slices.Collect(maps.Values(k.listed)), k.away
		state := fmt.Sprint(k.listed, away)
		k.mu.Unlock()
		switch {
		case state == last:
		case away:
			sink.Fail(errors.New("the API server is away"))
		default:
			sink.Observe(discovery.Complete{Candidates: pods})
		}
		last = state
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(watchLag):
		}
	}
}

func (k *kube) setAway(away bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.away = away
}

// report sets the state of a pod: starting, ready, terminating or deleted.
func (k *kube) report(p *pod, state string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	workload, _, _ := strings.Cut(p.Name, "-")
	c := discovery.Candidate{
		Key: p.Name, Host: p.Name, Addrs: []string{p.Address()}, Serving: discovery.No, Terminating: discovery.No,
		PodLabels: map[string]string{"app": workload},
	}
	switch state {
	case "ready":
		c.Serving = discovery.Yes
	case "terminating":
		c.Terminating = discovery.Yes
	}
	k.listed[p.Name] = c
	if state == "deleted" {
		delete(k.listed, p.Name)
	}
}

// create adds a pod in which nothing runs yet.
func (k *kube) create(name string) *pod {
	p := &pod{Node: k.Add(name), ran: map[string]int{}}
	k.mu.Lock()
	k.pods[name] = p
	k.mu.Unlock()
	k.report(p, "starting")
	return p
}

// serve starts the application of a pod.
func (k *kube) serve(p *pod) {
	p.app = p.ServeHTTP(8080, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		k.mu.Lock()
		defer k.mu.Unlock()
		p.ran[string(body)]++
	}))
}

// deploy starts a pod in the order of the chart: first its sidecar, then its application.
func (k *kube) deploy(name string) *pod {
	p := k.create(name)
	k.Sleep(300 * time.Millisecond)
	p.Start()
	k.Sleep(time.Second)
	k.serve(p)
	k.Sleep(300 * time.Millisecond)
	k.report(p, "ready")
	return p
}

// deployBare starts a pod that has no sidecar.
func (k *kube) deployBare(name string) *pod {
	p := k.create(name)
	k.serve(p)
	k.report(p, "ready")
	k.Sleep(2 * watchLag)
	return p
}

// remove stops a pod as the kubelet does.
func (k *kube) remove(p *pod) {
	k.report(p, "terminating")
	if p.Running() {
		k.must(p.Node, "drain --terminating")
	}
	k.Sleep(time.Second)
	p.app.Kill()
	k.Sleep(300 * time.Millisecond)
	if p.Running() {
		p.Stop()
	}
	k.Sleep(300 * time.Millisecond)
	k.report(p, "deleted")
}

func (k *kube) runs(p *pod, call string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return p.ran[call]
}

// want runs a command at the first pod, and checks its exit code and output.
func (k *kube) want(command string, code int, words ...string) string {
	k.t.Helper()
	said, got := k.run(k.Node(1), command)
	if got != code {
		k.t.Errorf("%s: exit code %d, want %d: %s", command, got, code, said)
	}
	wantWords(k.t, command, oneLine(said), words...)
	return said
}

// wantStatus calls the gateway of the first pod.
func (k *kube) wantStatus(query string, status int, words ...string) {
	k.t.Helper()
	c := k.dialGateway(k.Node(1))
	defer c.Close()
	got, text := k.exchange(c, "POST /all/clear?"+query, "", "")
	if got != status {
		k.t.Errorf("%s: status %d, want %d: %s", query, got, status, text)
	}
	wantWords(k.t, query, text, words...)
}
