package cluster

import (
	"encoding/base64"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A new user has a Deployment with an HTTP endpoint and no Starling code, follows the README, and calls all pods with curl.
func TestOneCurlReachesEveryPodOfAnUnchangedApplication(t *testing.T) {
	w := newWorld(t)
	w.apply("apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: cart}\nspec:\n  replicas: 3\n  selector: {matchLabels: {app: cart}}\n" +
		"  template:\n    metadata: {labels: {app: cart}}\n    spec:\n" + podSpec("web"))
	began := time.Now()
	w.install("starling", "autoInject.enabled=true", "gateway.enabled=true", "demo.replicas=1")
	w.awaitPolicy()
	w.follow(readme, "## Call an HTTP endpoint of every pod", "")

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
	w.helm("uninstall", "starling") // the admission policy belongs to no namespace
}
