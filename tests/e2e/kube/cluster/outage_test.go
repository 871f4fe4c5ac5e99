package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/tests/e2e/kube/nodes"
)

func TestThePluginWorksWhileANodeIsDead(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	lost := it.Nodes[2]
	on := func(name string, replicas int, node *nodes.Node) string {
		return deployment(name, replicas, "", "") + "      nodeName: " + node.Name + "\n"
	}
	w.apply(on("cart", 2, it.Nodes[0]) + on("pay", 1, it.Nodes[1]) + on("doomed", 2, lost))
	w.wantOutput("kubectl starling inject deployment/cart deployment/pay --wait 3m")
	w.wantOutput("kubectl starling inject deployment/doomed --wait 3m") // the newest pods, which the plugin prefers
	w.wantOutput("kubectl starling check --wait 2m --expect 5")
	doomed := names(w.pods("app=doomed"))
	for _, pod := range doomed { // calls omit a member that fails in its first 40 seconds, unless it has replied
		w.wantOutput("kubectl starling ping --pod " + pod)
	}

	w.must("cut the cable", lost.Cable().Cut(t.Context()))
	defer w.mend(lost)
	const multicall = "kubectl starling multicall starling.ping || echo code $?"
	t.Log(w.wantOutput(multicall, "does not respond; using", "3 of 5 replied", "code 3")) // its pods are still Ready

	w.await("Kubernetes has noticed it", func() error {
		for _, p := range w.pods("app=doomed") {
			if isReady(&p) {
				return fmt.Errorf("%s is Ready", p.Name)
			}
		}
		return nil
	})
	out := w.wantOutput(multicall, "executed: 3 yes")
	t.Log(out)
	if strings.Contains(out, "does not respond; using") {
		t.Error("the plugin has tried a pod that is not Ready")
	}
	finding := strings.Join(doomed, ", ") + ": on the node " + lost.Name
	out = w.wantOutput("kubectl starling check || echo code $?", finding, "code 6")
	t.Log(out)
	if strings.Count(out, doomed[0]) != 1 {
		t.Error("more than one finding names a pod of the lost node")
	}
	w.wantOutput("kubectl starling check -o json || echo code $?", finding, "every sidecar replies to a ping", "code 6")

	w.wantOutput(`kubectl create role operator --verb get,list,create --resource pods,pods/exec,configmaps
		kubectl create rolebinding operator --role operator --user jo`) // jo may not read nodes
	w.wantOutput("kubectl starling check --as jo --request-timeout 20s || true", finding)
	w.wantOutput("kubectl starling members --as nobody || true", `User "nobody" cannot list`)

	problems := w.problemsOfTheWebUI()
	if len(problems) != 1 || !strings.Contains(problems[0], doomed[0]) || strings.Contains(problems[0], "starting") {
		t.Errorf("the web UI shows %q, want one problem with the pods of the node", problems)
	}
}

// mend connects a node again, and waits until it is ready for the next test.
func (w *world) mend(node *nodes.Node) {
	ctx := context.WithoutCancel(w.t.Context())
	w.must("mend the cable", node.Cable().Mend(ctx))
	w.await("the node is ready again", func() error {
		n, err := it.Admin().CoreV1().Nodes().Get(ctx, node.Name, metav1.GetOptions{})
		if err == nil && !nodes.Ready(n) {
			err = fmt.Errorf("%s is not ready", node.Name)
		}
		return err
	})
}

// problemsOfTheWebUI returns the problems and notes that a browser gets first.
func (w *world) problemsOfTheWebUI() (problems []string) {
	w.t.Helper()
	page := w.shellCommand("exec kubectl starling ui", "")
	out, err := page.StdoutPipe()
	w.must("make a pipe", err)
	w.must("start the web UI", page.Start())
	defer func() { _, _ = page.Process.Kill(), page.Wait() }() // it runs until it is ended
	address, err := bufio.NewReader(out).ReadString('\n')
	w.must("read the address", err)
	response, err := http.Get(strings.TrimSpace(address) + "events")
	w.must("get the events", err)
	defer response.Body.Close()
	var event struct {
		Set struct {
			Findings []struct {
				OK       bool
				Saw, Fix string
				Also     []string
			}
		}
	}
	for lines := bufio.NewReader(response.Body); event.Set.Findings == nil; {
		line, err := lines.ReadString('\n')
		w.must("read an event", err)
		if data, ok := strings.CutPrefix(line, "data:"); ok {
			w.must("decode an event", json.Unmarshal([]byte(data), &event))
		}
	}
	for _, f := range event.Set.Findings {
		if !f.OK || f.Fix != "" {
			problems = append(problems, strings.Join(slices.Concat([]string{f.Saw, f.Fix}, f.Also), "; "))
		}
	}
	return problems
}

func TestCheckNamesTheReadyPodsOfARolloutThatIsStuck(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	w.apply(deployment("cart", 1, "", "") + deployment("other", 1, "", ""))
	w.kubectl("rollout", "status", "deployment/cart", "--timeout="+patience.String())
	old := w.pods("app=cart")[0].Name
	// The new pod waits for a condition that nothing sets, so the old one stays.
	const gate = `{"spec": {"template": {"spec": {"readinessGates": [{"conditionType": "example.com/never"}]}}}}`
	w.wantOutput(`kubectl rollout pause deployment/cart && kubectl patch deployment cart --patch '` + gate + `'
		kubectl starling inject deployment/cart && kubectl rollout resume deployment/cart`)
	w.await("check names the old pod", func() error {
		out, _ := w.shell("kubectl starling check", "")
		if !strings.Contains(out, old+": serves users without the label") || strings.Contains(out, "other-") {
			return errors.New(out)
		}
		return nil
	})
}
