package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// The pod with a limit is the control: when it is evicted, the kubelet has measured both.
func TestAPodThatWritesTwoGiBKeepsRunning(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	pod := func(name, resources string) string {
		return "---\napiVersion: v1\nkind: Pod\nmetadata: {name: " + name + ", labels: {app: " + name + "}}\nspec:\n" +
			"      nodeName: " + it.Nodes[0].Name + "\n      volumes: [{name: cache, emptyDir: {}}]\n" + podSpec("fill") +
			"          volumeMounts: [{name: cache, mountPath: /cache}]\n          resources: {" + resources + "}\n"
	}
	w.apply(w.inject(pod("cart", "")))
	w.await("the pod has written 2 GiB", func() error {
		if out, err := w.tryKubectl("logs", "cart", "-c", "app"); !strings.Contains(out, "written") {
			return fmt.Errorf("the log has %q: %w", out, err)
		}
		return nil
	})
	w.apply(pod("control", "limits: {ephemeral-storage: 1Gi}"))
	// An evicted pod whose container exits with 0 can end as Succeeded, without the reason. The event always has it.
	w.await("the control is evicted", func() error {
		out, err := w.tryKubectl("get", "events", "--field-selector", "involvedObject.name=control")
		if !strings.Contains(out, "Evicted") {
			return fmt.Errorf("its events are %q: %w", out, err)
		}
		return nil
	})
	if p := w.pods("app=cart")[0]; !isReady(&p) {
		t.Errorf("the pod is %s: %s", p.Status.Phase, p.Status.Message)
	}
}

func TestSidecarsStartAgainAfterAnUpgradeAndARollback(t *testing.T) {
	w := newWorld(t)
	w.installChart("starling", w.previousChart(), "demo.enabled=false", "security.deny={first}")
	w.apply(deployment("old", 1, "", "") + deployment("new", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/old --wait 3m")

	// The old pod has neither the certificate nor the port, and the new one lacks the port after the rollback.
	w.wantOutput(`openssl req -x509 -newkey ed25519 -nodes -subj /CN=gateway -keyout key -out crt
		kubectl create secret tls gateway-tls --key key --cert crt`)
	w.helm("upgrade", "starling", chart(t), "--reuse-values",
		"--set", "gateway.enabled=true,gateway.tlsSecret=gateway-tls,ports.http=8828,security.deny={second}")
	w.wantOutput("kubectl starling inject deployment/new --wait 3m")
	pods := w.pods("starlingmesh.github.io/cluster")
	w.restartSidecars(pods, "second")
	w.await("the Service of the gateway has only the new pod", func() error {
		const withPorts = "go-template={{range .items}}{{if .ports}}" +
			"{{range .endpoints}}{{.targetRef.name}}{{end}}{{end}}{{end}}"
		got := w.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name=starling-gateway", "-o", withPorts)
		if got != pods[0].Name {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
	t.Log(w.wantOutput("kubectl starling check || true", pods[1].Name+": old image"))

	w.helm("rollback", "starling", "1")
	w.restartSidecars(pods, "first")
	w.helm("rollback", "starling", "2")
	w.restartSidecars(pods, "second")
}

// restartSidecars waits until the pods have the configuration that denies a name. Then it kills their sidecars, and
// waits until they form a cluster again.
func (w *world) restartSidecars(pods []corev1.Pod, denied string) {
	w.t.Helper()
	for _, p := range pods {
		w.await(p.Name+" denies "+denied, func() error {
			out, err := w.starling(p.Name, "config", "show", "/etc/starling/config.yaml")
			if err == nil && !strings.Contains(out, "deny: ["+denied+"]") {
				err = errors.New(out)
			}
			return err
		})
		sidecar := func() (corev1.ContainerStatus, bool) {
			now := w.pods("app=" + p.Labels["app"])[0]
			return now.Status.InitContainerStatuses[0], isReady(&now)
		}
		before, _ := sidecar()
		w.killSidecar(p.Name)
		w.await(p.Name+" is ready again", func() error {
			if s, ready := sidecar(); s.RestartCount == before.RestartCount || !ready {
				return fmt.Errorf("%d restarts; %v", s.RestartCount, s.State)
			}
			return nil
		})
	}
	w.awaitMembers("the sidecars are one cluster", names(pods))
}

func (w *world) killSidecar(pod string) {
	w.t.Helper()
	for _, p := range processes(w.t) {
		if p.host == pod && slices.Contains(p.args, "agent") {
			pid, err := strconv.Atoi(p.pid)
			w.must("read a process ID", err)
			w.must("kill the sidecar", syscall.Kill(pid, syscall.SIGKILL))
			return
		}
	}
	w.t.Fatalf("%s has no sidecar", pod)
}

func TestThePolicyKeepsAPodValidAndGuaranteed(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false", "autoInject.enabled=true")
	defer w.helm("uninstall", "starling") // the admission policy belongs to no namespace
	w.awaitPolicy()
	const guaranteed = "limits: {cpu: 2, memory: 1Gi}, requests: {memory: '1073741824'}"
	prefixed := strings.NewReplacer("cpu-", "starlingmesh.github.io/cpu-", "memory-", "starlingmesh.github.io/memory-")
	for _, annotations := range []string{
		"", "memory-request: 256Mi", "memory-limit: 48Mi, cpu-limit: 20m", "cpu-request: '2', cpu-limit: '1'",
		"memory-limit: 256MB", "memory-limit: 256m", "cpu-request: '-1'", "cpu-limit: ''",
	} {
		for resources, class := range map[string]string{"": "Burstable", guaranteed: "Guaranteed"} {
			pod := "apiVersion: v1\nkind: Pod\nmetadata: {name: a, labels: {" + memberLabel + "}, annotations: {" +
				prefixed.Replace(annotations) + "}}\nspec:\n" + podSpec("web") +
				"          resources: {" + resources + "}\n"
			out, err := w.shell(`fields='{.status.qosClass} {.spec.initContainers[0].resources}'
				stored() { kubectl create --dry-run=server -f - -o "jsonpath=$fields"; }
				stored <cart.yaml; echo; starling inject -f cart.yaml 2>/dev/null | stored`, pod)
			byPolicy, byInject, _ := strings.Cut(out, "\n")
			if err != nil || byPolicy != byInject || !strings.HasPrefix(byPolicy, class+" {") {
				t.Errorf("%q with %q: %v; want %s, and the same from the policy and from inject:\n%s",
					annotations, resources, err, class, out)
			}
		}
	}
}
