package cluster

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// watchLag is the time after which each sidecar knows that a pod is ready, also on a busy machine.
const watchLag = 3 * time.Second

// outcome is what a caller has seen.
type outcome struct {
	call, require string
	began, ended  time.Time
	ok            bool // the exit code or the HTTP status
	Verdicts      []struct{ Name, Verdict, Executed, Reason string }
}

// readiness is the time in which a pod was ready. Its end is not visible while the API server is away.
type readiness struct {
	from, until time.Time // the first and the last time at which the pod was seen ready
	over        time.Time // the first time after that at which it was not; zero if there is none
}

// mayInclude reports whether a sidecar can have taken the pod for ready at the given time.
func (r readiness) mayInclude(at time.Time) bool {
	hasBegun := r.from.Before(at.Add(watchLag))
	hasEnded := !r.over.IsZero() && r.over.Before(at.Add(-watchLag))
	return hasBegun && !hasEnded
}

// No call succeeds without a pod that was ready during the whole call. With `serving`, none fails while all such pods reply.
func TestOutcomesAreTrueWhilePodsChange(t *testing.T) {
	w, r := newWorld(t), newRecord(t)
	w.install("starling", "autoInject.enabled=true", "gateway.enabled=true", "demo.replicas=0")
	w.awaitPolicy()
	spec := podSpec("web") + "          env: [{name: REPORT_URL, value: '" + r.url + "'}]\n" +
		"          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 30}\n"
	for name, replicas := range map[string]int{"cart": 3, "pay": 1} {
		w.apply(fmt.Sprintf(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata:
      labels: {app: %[1]s, starlingmesh.github.io/cluster: starling}
      annotations: {starlingmesh.github.io/forward: '[{method: run, url: "http://127.0.0.1:8080/run"}]'}
    spec:
%[3]s`, name, replicas, spec))
	}
	settle := func() { w.kubectl("rollout", "status", "deployment", "--timeout="+patience.String()) }
	settle()

	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	var ready map[string]readiness
	var viaGateway, viaSocket []outcome
	gateway, socket := w.callers()
	loops.Go(func() { ready = w.watchReadiness(ctx) })
	loops.Go(func() { viaGateway = callRepeatedly(ctx, "gateway", gateway) })
	loops.Go(func() { viaSocket = callRepeatedly(ctx, "socket", socket) })

	w.kubectl("rollout", "restart", "deployment/cart")
	settle()
	w.kubectl("scale", "deployment/cart", "--replicas=12")
	settle()
	w.kubectl("scale", "deployment/cart", "--replicas=1")
	w.await("the other pods are gone", func() error {
		if pods := strings.Fields(w.kubectl("get", "pods", "-l", "app=cart", "-o", "name")); len(pods) > 1 {
			return fmt.Errorf("%v", pods)
		}
		return nil
	})

	// The policy injects the sidecar only into new pods.
	w.apply("apiVersion: v1\nkind: Pod\nmetadata: {name: cart-0}\nspec:\n" + spec)
	w.kubectl("label", "pod", "cart-0", "starlingmesh.github.io/cluster=starling")
	w.kubectl("wait", "--for=condition=Ready", "pod/cart-0", "--timeout="+patience.String())
	<-time.After(5 * watchLag)
	w.kubectl("delete", "pod", "cart-0")

	w.kubectl("scale", "deployment/cart", "--replicas=2")
	settle()
	blocked := w.pods("app=cart")[0].Name
	const rules = "add table inet block; add chain inet block in { type filter hook input priority 0; }; " +
		"add rule inet block in tcp dport 7827 drop; add rule inet block in tcp sport 7827 drop"
	w.must("block the port", exec.Command("nsenter", "-t", w.sidecarPID(blocked), "-n", "nft", rules).Run())
	<-time.After(20 * time.Second)
	it.APIServer.Pause()
	<-time.After(time.Minute) // meanwhile the pod has been down for more than a minute
	it.APIServer.Resume()
	w.await("the API server answers", func() error { return it.APIServes(t.Context()) })
	<-time.After(watchLag)
	stop()
	loops.Wait()
	r.compare("gateway", viaGateway, ready)
	r.compare("socket", viaSocket, ready)
	w.helm("uninstall", "starling") // the admission policy belongs to no namespace
	w.awaitReady()
}

// A caller calls the workload cart, and returns whether that has succeeded, and the results as JSON.
type caller func(ctx context.Context, call, require string) (ok bool, results []byte)

// callers returns two ways to call from the pod of the workload pay. Neither needs the API server.
func (w *world) callers() (gateway, socket caller) {
	pod := w.pods("app=pay")[0]
	token, err := base64.StdEncoding.DecodeString(w.kubectl("get", "secret", "starling-gateway", "-o", "jsonpath={.data.token}"))
	w.must("decode the token", err)
	root := "/proc/" + w.sidecarPID(pod.Name) + "/root"
	gateway = func(ctx context.Context, call, require string) (bool, []byte) {
		url := "http://" + pod.Status.PodIP + ":7829/all/run?starling-workload=cart&starling-require=" + require
		out, err := it.Nodes[0].Command(ctx, "curl", "-s", "--fail-with-body", "--noproxy", "*", "-d", call,
			"-H", "Authorization: Bearer "+string(token), url).Output()
		return err == nil, out
	}
	socket = func(ctx context.Context, call, require string) (bool, []byte) {
		out, err := exec.CommandContext(ctx, root+"/starling", "multicall", "run", call, "--workload", "cart",
			"--require", require, "-o", "json", "--socket", root+"/run/starling/api.sock").Output()
		var response struct{ Data json.RawMessage }
		_ = json.Unmarshal(out, &response) // compare reports a call without results
		return err == nil, response.Data
	}
	return gateway, socket
}

func callRepeatedly(ctx context.Context, name string, call caller) (outcomes []outcome) {
	for n := 0; ; n++ {
		<-time.After(200 * time.Millisecond)
		o := outcome{call: fmt.Sprint(name, n), require: []string{"members", "serving"}[n%2], began: time.Now()}
		ok, results := call(ctx, o.call, o.require)
		if ctx.Err() != nil {
			return outcomes
		}
		o.ok, o.ended = ok, time.Now()
		_ = json.Unmarshal(results, &o) // compare reports a call without results
		outcomes = append(outcomes, o)
	}
}

// watchReadiness returns when ctx ends.
func (w *world) watchReadiness(ctx context.Context) map[string]readiness {
	ready := map[string]readiness{}
	for ; ctx.Err() == nil; <-time.After(200 * time.Millisecond) {
		asked := time.Now()
		list, err := it.Admin().CoreV1().Pods(w.ns).List(ctx, metav1.ListOptions{})
		if err != nil {
			continue
		}
		for _, p := range list.Items {
			if strings.HasPrefix(p.Name, "cart-") && isReady(&p) && p.DeletionTimestamp == nil {
				times, known := ready[p.Name]
				if !known {
					times.from = time.Now()
				}
				times.until = asked
				times.over = time.Time{}
				ready[p.Name] = times
			}
		}
		for name, times := range ready {
			if times.until.Before(asked) && times.over.IsZero() {
				times.over = time.Now()
				ready[name] = times
			}
		}
	}
	return ready
}

// compare checks the outcomes against the runs that the applications have reported.
func (r *record) compare(name string, outcomes []outcome, ready map[string]readiness) {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := map[string]int{}
	for _, o := range outcomes {
		counts[fmt.Sprintf("%s ok=%t", o.require, o.ok)]++
		replied := map[string]bool{}
		for _, v := range o.Verdicts {
			replied[v.Name] = v.Verdict == "replied"
			if runs := r.ran[o.call][v.Name]; runs > 1 || runs == 1 && v.Executed == "no" || !strings.HasPrefix(v.Name, "cart-") {
				r.t.Errorf("%s ran %d times on %+v", o.call, runs, v)
			}
		}
		mayFail := false
		for pod, times := range ready {
			if o.ok && times.from.Before(o.began.Add(-watchLag)) && times.until.After(o.ended) && r.ran[o.call][pod] == 0 {
				r.t.Errorf("%s has succeeded without %s: %+v", o.call, pod, o.Verdicts)
			}
			mayFail = mayFail || (!replied[pod] && times.mayInclude(o.began))
		}
		if len(o.Verdicts) == 0 || !o.ok && o.require == "serving" && !mayFail {
			r.t.Errorf("%s has failed although all ready pods replied: %+v", o.call, o.Verdicts)
		}
	}
	r.t.Logf("%d calls through the %s: %v", len(outcomes), name, counts)
	if counts["serving ok=true"] == 0 || counts["serving ok=false"] == 0 {
		r.t.Errorf("the calls through the %s do not have both outcomes", name)
	}
}
