package operations

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

const (
	method   = "purge"
	goodURL  = "http://127.0.0.1:8080/"
	wrongURL = "https://127.0.0.1:8080/" // the handshake fails, as with a wrong certificate

	// probeLag is the time until Kubernetes notices that a container has stopped.
	probeLag = 3 * time.Second
	// lostLag is the time until a platform notices that a machine is lost.
	lostLag = 15 * time.Second
)

// A world is a workload on a platform. Only the goroutine of the test changes it.
type world struct {
	*nodetest.Cluster

	t      *testing.T
	random *rand.Rand
	source *source
	began  time.Time

	caller    *instance // no operation touches it
	instances []*instance
	running   []*instance // the healthy ones, without the caller
	isAway    bool        // the source
	purgers   purgers
}

// newEmptyWorld returns a world without instances. configOf can be nil.
func newEmptyWorld(t *testing.T, s *source, seed uint64, configOf func(*nodetest.Node) string) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 1)), source: s, began: time.Now()}
	o := nodetest.Options{NoApps: true, Seed: seed, Sources: s.configure(), ConfigOf: configOf}
	if s.kind != kindStatic {
		o.Config = "discovery: {sources: []}"
	}
	w.Cluster = nodetest.New(t, o)
	return w
}

// newWorld starts three instances with routes.
func newWorld(t *testing.T, s *source, seed uint64) *world {
	var w *world
	w = newEmptyWorld(t, s, seed, func(n *nodetest.Node) string { return w.routesOf(n) })
	for range 3 {
		w.deploy()
	}
	w.caller = w.running[1] // its name sorts between the others
	w.running = slices.Delete(w.running, 1, 2)
	w.Sleep(2 * ttl)
	return w
}

func (w *world) routesOf(n *nodetest.Node) string {
	i := w.instances[slices.IndexFunc(w.instances, func(i *instance) bool { return i.Node == n })]
	return fmt.Sprintf(`forward:
  - {method: %s, url: '%s', recover: flush}
  - {method: flush, url: '%[2]sflush'}`, method, i.routeURL)
}

// set changes the facts of an instance, and the source with them.
func (w *world) set(i *instance, edit func(f *facts)) {
	i.set(edit)
	w.t.Logf("%v: %s: %+v", time.Since(w.began), i.Name, i.now())
	w.source.publish(w.instances, w.isAway)
}

func (w *world) onKubernetes() bool { return w.source.kind == kindKubernetes }

// sleepUpTo waits for a random time. Short times are as common as long ones.
func (w *world) sleepUpTo(most time.Duration) {
	share := w.random.Float64()
	w.Sleep(time.Duration(share * share * float64(most)))
}

// create adds an instance in which nothing runs yet.
func (w *world) create() *instance {
	name := fmt.Sprint("cart-", len(w.instances))
	if w.onKubernetes() && len(w.instances)%3 == 2 {
		name = fmt.Sprint("pay-", len(w.instances)) // only Kubernetes knows workloads
	}
	i := &instance{Node: w.Add(name), routeURL: goodURL, ran: map[string][]time.Time{}}
	w.instances = append(w.instances, i)
	w.set(i, func(f *facts) { f.listed = w.onKubernetes() })
	return i
}

func (w *world) startSidecar(i *instance) {
	i.Start()
	w.purgers.add(i)
	w.set(i, func(f *facts) {
		f.callable = true
		f.hasLeft = false
	})
}

// stopSidecar stops it in an orderly way, often while it has a slow request.
func (w *world) stopSidecar(i *instance) {
	if w.random.IntN(2) == 0 {
		w.Go(func() { w.caller.Client().Call(w.t.Context(), i.Name, method, client.Text(slowBody)) })
		w.Sleep(100 * time.Millisecond)
	}
	w.set(i, func(f *facts) {
		f.callable = false
		f.hasLeft = true
	})
	i.Stop()
}

func (w *world) startApp(i *instance) {
	i.app = i.ServeHTTP(8080, http.HandlerFunc(i.respond))
	w.set(i, func(f *facts) { f.runs = true })
}

func (w *world) stopApp(i *instance) {
	i.app.Kill()
	w.set(i, func(f *facts) { f.runs, f.serves = false, false })
}

// admit lets an instance serve users.
func (w *world) admit(i *instance) {
	w.Sleep(300 * time.Millisecond)
	w.set(i, func(f *facts) { f.listed, f.ready, f.serves = true, true, true })
}

// stayBroken waits while a container of an instance does not work. Only Kubernetes notices that.
func (w *world) stayBroken(i *instance, lag, most time.Duration) {
	if w.random.IntN(3) == 0 {
		w.sleepUpTo(lag)
		return
	}
	w.Sleep(lag)
	if w.onKubernetes() && !w.isAway {
		w.set(i, func(f *facts) { f.ready, f.serves = false, false })
	}
	w.sleepUpTo(most)
}

// deploy starts an instance in the order of the chart: first its sidecar, then its application.
func (w *world) deploy() {
	i := w.create()
	w.sleepUpTo(3 * time.Second)
	w.startSidecar(i)
	w.sleepUpTo(4 * time.Second)
	w.startApp(i)
	w.admit(i)
	w.running = append(w.running, i)
}

// remove stops an instance for good. A platform takes it off its list before or after that.
func (w *world) remove(i *instance) {
	w.running = slices.DeleteFunc(w.running, func(other *instance) bool { return other == i })
	switch {
	case w.onKubernetes():
		w.set(i, func(f *facts) { f.terminating, f.ready, f.serves = true, false, false })
		w.terminate(i)
	case w.random.IntN(2) == 0:
		w.set(i, func(f *facts) { f.listed, f.ready, f.serves = false, false, false })
	}
	w.sleepUpTo(4 * time.Second)
	w.stopApp(i)
	if i.Running() {
		w.stopSidecar(i)
	}
	if w.source.isComplete() {
		w.sleepUpTo(8 * time.Second)
	}
	w.set(i, func(f *facts) { f.listed, f.ready = false, false })
}

// terminate does what the preStop hook of the chart does.
func (w *world) terminate(i *instance) { w.drain(i, &starlingv1.DrainRequest{Terminating: true}) }

func (w *world) drain(i *instance, r *starlingv1.DrainRequest) {
	if !i.Running() {
		return
	}
	web := client.HTTPClient(filepath.Join(i.Dir(), "admin.sock"))
	defer web.CloseIdleConnections()
	admin := starlingv1connect.NewAdminServiceClient(apiclient.New(web))
	if _, err := admin.Drain(w.Context(), r); err != nil {
		w.t.Fatal(err)
	}
}

// forget does what an operator does for a retired machine that no list drops.
func (w *world) forget(on, retired *instance) {
	web := client.HTTPClient(filepath.Join(on.Dir(), "admin.sock"))
	defer web.CloseIdleConnections()
	admin := starlingv1connect.NewAdminServiceClient(apiclient.New(web))
	retired.set(func(f *facts) { f.isForgotten = true })
	request := &starlingv1.ForgetMemberRequest{Nodes: []string{retired.Name}, Force: true}
	if _, err := admin.ForgetMember(w.Context(), request); err != nil {
		w.t.Fatal(err)
	}
}
