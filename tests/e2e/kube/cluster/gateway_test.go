package cluster

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// followThePurgeRecipe starts three caches and a purger, which have no sidecars yet, and follows the README.
func (w *world) followThePurgeRecipe() {
	w.t.Helper()
	const deployment = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: %[1]s}\nspec:\n  replicas: %[2]d\n" +
		"  selector: {matchLabels: {app: %[1]s}}\n  template:\n    metadata: {labels: {app: %[1]s}}\n    spec:\n%[3]s"
	w.apply(fmt.Sprintf(deployment, "cart", 3, podSpec("web")))
	w.apply(fmt.Sprintf(deployment, "cms", 1, podSpec("pause")))
	w.follow(readme, "## Call an HTTP endpoint of every pod", "")
}

// purge sends the request of the README from a pod, and returns the response with its status.
func (w *world) purge(from, page string) (string, error) {
	w.t.Helper()
	out, err := exec.CommandContext(w.t.Context(), "nsenter", "-t", w.sidecarPID(from), "-n", "curl", "-s",
		"--noproxy", "*", "-w", "status %{http_code}", "-X", "PURGE", "http://127.0.0.1:7829"+page).CombinedOutput()
	return string(out), err
}

func TestAPurgeOfTheRecipeReachesEachPodAlsoAfterAnOutage(t *testing.T) {
	w := newWorld(t)
	w.followThePurgeRecipe()
	caches := w.pods("app=cart")
	purger := w.pods("app=cms")[0].Name
	w.awaitMembers("the purger knows the caches", append(names(caches), purger), purger)
	awaitPurged := func(page string, pods ...string) {
		w.await("the pods have purged "+page, func() error {
			for _, pod := range pods {
				if log := w.kubectl("logs", pod, "-c", "app"); !strings.Contains(log, "purged "+page) {
					return fmt.Errorf("%s has logged only %q", pod, log)
				}
			}
			return nil
		})
	}
	awaitPurged("/products/7", names(caches)...)
	if out, err := w.purge(purger, "/products/8"); err != nil || !strings.HasSuffix(out, "status 200") {
		t.Fatalf("the purge fails: %v: %s", err, out)
	}
	awaitPurged("/products/8", names(caches)...)

	away := caches[0].Name
	cable, err := w.node(caches[0].Spec.NodeName).PodCable(t.Context(), w.sidecarPID(away))
	w.must("find the pod's cable", err)
	w.must("cut the pod off", cable.Cut(t.Context()))
	defer func() { _ = cable.Mend(context.Background()) }() // only needed after a failure
	w.await("the purger knows that the pod is down", func() error {
		members, err := w.members(purger, "--gone")
		if err == nil && members[away] != "down" {
			err = fmt.Errorf("the members are %v", members)
		}
		return err
	})
	out, err := w.purge(purger, "/products/9")
	w.must("purge during the outage", err)
	t.Log(out)
	awaitPurged("/products/9", names(caches[1:])...)
	w.must("connect the pod again", cable.Mend(t.Context()))
	awaitPurged("/products/9", away)
}

// A new user has a Deployment with an HTTP endpoint and no Starling code, follows the README, and calls all pods with curl.
func TestOneCurlReachesEveryPodOfAnUnchangedApplication(t *testing.T) {
	w := newWorld(t)
	began := time.Now()
	w.followThePurgeRecipe()

	pods := w.pods("app=cart")
	token, err := base64.StdEncoding.DecodeString(w.kubectl("get", "secret", "starling-gateway", "-o", "jsonpath={.data.token}"))
	w.must("decode the token", err)
	// curl returns the table and the status.
	curl := func(host, token string) string {
		out, _ := it.Nodes[0].Command(t.Context(), "curl", "-s", "--noproxy", "*", "-m", "20", "-X", "POST", "-w", "status %{http_code}", "-H", "Accept: text/plain",
			"-H", "Authorization: Bearer "+token, "http://"+host+":7829/all/cache.clear").CombinedOutput() // the status shows an error
		return string(out)
	}
	want := func(out, status, column string, values ...string) error {
		rows := map[string]string{}
		for i, p := range pods {
			rows[p.Name] = values[i]
		}
		if !strings.HasSuffix(out, status) || !maps.Equal(table(out, "NODE", column), rows) {
			return fmt.Errorf("want %s and %v:\n%s", status, rows, out)
		}
		t.Log("\n" + out)
		return nil
	}
	service := w.kubectl("get", "service", "starling-gateway", "-o", "jsonpath={.spec.clusterIP}")
	w.await("one result for each pod", func() error {
		return want(curl(service, string(token)), "status 200", "VERDICT", "replied", "replied", "replied")
	})
	t.Logf("from the installation to the results: %v", time.Since(began).Round(100*time.Millisecond))
	if out := curl(service, "wrong"); !strings.HasSuffix(out, "status 401") {
		t.Errorf("with a wrong token: %s", out)
	}

	_ = it.Nodes[0].Command(t.Context(), "curl", "-s", "--noproxy", "*", "-X", "POST", "http://"+pods[1].Status.PodIP+":8080/stop").Run() // it gets no response
	for _, p := range processes(t) {
		if pid, _ := strconv.Atoi(p.pid); p.host == pods[2].Name {
			w.must("stop a process", syscall.Kill(pid, syscall.SIGSTOP))
			defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // Kubernetes may have replaced it
		}
	}
	out := curl(pods[0].Status.PodIP, string(token)) // the Service has the pod that hangs until its probe has failed
	err = want(out, "status 502", "EXECUTED", "yes", "no", "maybe")
	if table(out, "NODE", "VERDICT")[pods[2].Name] == "down" { // on a slow machine, this is known before the call
		err = want(out, "status 502", "VERDICT", "replied", "no_handler", "down")
	}
	w.must("call while one application is down and one pod hangs", err)
}
