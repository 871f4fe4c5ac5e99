package cluster

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

// deployment returns a Deployment of an application without Starling code.
func deployment(name string, replicas int, labels, annotations string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[2]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s, %[3]s}, annotations: {%[4]s}}
    spec:
`, name, replicas, labels, annotations) + podSpec("web")
}

const memberLabel = "starlingmesh.github.io/cluster: starling"

// wantOutput runs commands, and checks that their output has the words.
func (w *world) wantOutput(script string, words ...string) string {
	w.t.Helper()
	out, err := w.shell(script, "")
	w.must(script+"\n"+out, err)
	for _, word := range words {
		if !strings.Contains(out, word) {
			w.t.Errorf("%s: %q is missing in:\n%s", script, word, out)
		}
	}
	return out
}

func TestANewUserCallsEveryPodFromTheLaptop(t *testing.T) {
	w := newWorld(t)
	w.apply(deployment("cart", 3, "", ""))
	w.kubectl("rollout", "status", "deployment/cart", "--timeout="+patience.String())
	began := time.Now()
	w.follow(readme, "## From a Deployment to the first call", "",
		"go build -o ~/go/bin/starling ./cmd/starling", "mkdir -p ~/go/bin", // prepare has built it
		"shop", w.ns,
		"starling.ping", "starling.ping --expect 3")
	t.Logf("from the installation to the results: %v", time.Since(began).Round(100*time.Millisecond))

	w.follow(readme, "The `cart` pods would fail its calls with `no_handler`, so give it a cluster of its own:", "")
	w.wantOutput("kubectl delete namespace hello --wait=false")

	pods := names(w.pods("app=cart"))
	w.wantOutput("kubectl starling members -n "+w.ns+" --context $(kubectl config current-context)", pods...)
	w.wantOutput("kubectl starling top --once --interval 100ms", pods...)
	w.wantOutput("(sleep 5; echo q) | TERM=xterm script -qec 'kubectl starling top' /dev/null", "\x1b[?1049h", pods[0])
	w.wantOutput("echo -n 'a b' >f; kubectl starling state put s k @f; kubectl starling state get s k", "a b")
	w.wantOutput("kubectl starling multicall nothing --tag a=b --tag c=d -- -x || echo code $?", "code 4")
	w.wantOutput("kubectl starling debug --cpu 0 --pod "+pods[1]+"; tar tzf starling-debug-*.tar.gz", pods[1], "log.txt")
	w.wantOutput("kubectl create deployment a --image a --dry-run=client -o yaml | kubectl starling inject",
		"starlingmesh.github.io/config-yaml")
	w.wantOutput("kubectl starling members -n default || echo code $?", "has no pods of Starling", "code 1")
	t.Log(w.wantOutput("kubectl starling check --wait 1m", "every pod has a sidecar", "every sidecar replies to a ping"))

	page := w.shellCommand("exec kubectl starling page", "")
	out, err := page.StdoutPipe()
	w.must("make a pipe", err)
	w.must("start the web UI", page.Start())
	defer func() { _, _ = page.Process.Kill(), page.Wait() }() // it runs until it is ended
	address, err := bufio.NewReader(out).ReadString('\n')
	w.must("read the address", err)
	response, err := http.Get(strings.TrimSpace(address))
	w.must("get the web UI", err)
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK || !strings.Contains(string(body), "<html") {
		t.Errorf("the web UI has the status %d: %.200s", response.StatusCode, body)
	}
}

func TestCheckFindsBrokenPodsAndItsCommandsRepairThem(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	w.apply(deployment("stale", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/stale --wait 3m")
	w.install("starling", "demo.enabled=false", "config.tuning.peers=7")
	const typo = `starlingmesh.github.io/forward: "[{method: a, uri: b}]", starlingmesh.github.io/log-level: LOUD`
	w.apply(deployment("bare", 1, memberLabel, "") + deployment("typo", 1, "", typo) + deployment("other", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/typo deployment/other --wait 3m")
	w.kubectl("set", "image", "deployment/other", "starling=example.invalid/starling:old")
	w.kubectl("delete", "replicaset", "-l", "app=other")

	pod := func(app string) string { return strings.Join(names(w.pods("app="+app)), ", ") }
	var out string
	w.await("check names each pod", func() error {
		out, _ = w.shell("kubectl starling check || echo code $?", "")
		for _, want := range []string{
			pod("bare") + ": no sidecar", pod("other") + ": old image", pod("stale") + ": old configuration",
			"forward_file[0].uri", "log.level", "code 6",
		} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("%q is missing in:\n%s", want, out)
			}
		}
		return nil
	})
	t.Log(out)
	repairs := regexp.MustCompile(`hint: (kubectl starling inject .*)`).FindAllStringSubmatch(out, -1)
	if len(repairs) != 3 {
		t.Fatalf("%d repairs, want 3", len(repairs))
	}
	for _, repair := range repairs {
		w.wantOutput(repair[1])
	}
	w.kubectl("delete", "deployment", "typo")
	w.wantOutput("kubectl starling check --wait 3m --expect 3")
}
