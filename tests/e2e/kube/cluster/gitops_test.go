package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// applyByTemplate installs or upgrades the release as docs/how-to/deploy-with-argo-cd-or-flux.md describes it.
func (w *world) applyByTemplate(chart, values string) string {
	w.t.Helper()
	return w.wantOutput(fmt.Sprintf(`helm template starling %s --namespace %s --set-string %q --skip-tests \
		--set demo.enabled=false,test.enabled=false,autoInject.enabled=true,gateway.enabled=true \
		--set security.existingSecret=given,gateway.existingSecret=given \
		--kube-version 1.36 --api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy |
		kubectl apply --prune --selector app.kubernetes.io/instance=starling -f -`, chart, w.ns, values))
}

// replacePods deletes the pods of the Deployments, and returns their successors when these are ready.
func (w *world) replacePods(apps ...string) []corev1.Pod {
	w.t.Helper()
	selector := "app in (" + strings.Join(apps, ",") + ")"
	w.kubectl("delete", "pod", "--selector", selector)
	w.await("the new pods are ready", func() error {
		pods := w.pods(selector)
		for _, p := range pods {
			if !isReady(&p) {
				return fmt.Errorf("%s is %s", p.Name, p.Status.Phase)
			}
		}
		if len(pods) != len(apps) {
			return fmt.Errorf("there are %v", names(pods))
		}
		return nil
	})
	return w.pods(selector)
}

func TestPodsStartAfterUpgradesByTemplateWithPruning(t *testing.T) {
	w := newWorld(t)
	w.wantOutput(`kubectl create secret generic given --from-literal=key="$(starling keygen)" \
		--from-literal=token=0123456789abcdef0123456789abcdef`)
	w.applyByTemplate(w.previousChart(), "config.tags.step=0")
	defer w.kubectl("delete", "mutatingadmissionpolicies,mutatingadmissionpolicybindings", w.ns+".starling")
	w.awaitPolicy()
	w.apply(deployment("labeled", 1, memberLabel, "") + deployment("old", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/old --wait 3m")

	w.applyByTemplate(chart(t), "config.tags.step=1")
	w.apply(deployment("new", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/new --wait 3m")

	w.applyByTemplate(chart(t), "config.tags.step=2,security.deny={second}")
	w.restartSidecars(w.pods("starlingmesh.github.io/cluster"), "second")
	pods := w.replacePods("labeled", "new", "old")
	w.awaitMembers("the new pods are one cluster", names(pods))
	for i, step := range []string{"2", "1", "0"} {
		w.wantOutput("kubectl exec "+pods[i].Name+" -c starling -- /starling config show /etc/starling/config.yaml",
			`step: "`+step+`"`)
	}
	w.await("the Service of the gateway has all pods", func() error {
		const ready = "jsonpath={.items[*].endpoints[?(@.conditions.ready)].targetRef.name}"
		got := w.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name=starling-gateway", "-o", ready)
		if len(strings.Fields(got)) != len(pods) {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
	t.Log(w.wantOutput("kubectl starling check || true", pods[1].Name+": old configuration", pods[2].Name+": old image"))
	w.wantOutput("kubectl starling inject deployment/old --wait 3m")
}

func TestTheClaimOfAStatefulSetTakesThePlaceOfTheVolumeForTheState(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false", "autoInject.enabled=true", "config.state.folder=/var/lib/starling/state",
		"sidecar.volumeMounts[0].name=starling-state", "sidecar.volumeMounts[0].mountPath=/var/lib/starling")
	defer w.helm("uninstall", "starling") // the admission policy belongs to no namespace
	w.awaitPolicy()
	set := func(name, labels, volumes string) string {
		return strings.Replace(deployment(name, 1, labels, ""), "Deployment", "StatefulSet", 1) + volumes +
			"  volumeClaimTemplates:\n    - metadata: {name: starling-state}\n" +
			"      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}\n"
	}
	const ofTheRecipe = "      volumes: [{name: starling-state, emptyDir: {medium: Memory}}]\n"
	w.apply(set("labeled", memberLabel, "") + set("recipe", memberLabel, ofTheRecipe) + set("injected", "", "") +
		deployment("cart", 1, memberLabel, "") + deployment("pay", 1, "", ""))
	w.wantOutput("kubectl starling inject deployment/pay --wait 3m && kubectl rollout status deployment/cart")
	w.wantOutput("kubectl starling inject statefulset/injected && kubectl delete pod injected-0")
	for _, name := range []string{"labeled", "recipe", "injected"} {
		w.await(name+" has the sidecar and its claim", func() error { // the cluster has no storage, so it does not start
			const fields = `jsonpath={.spec.initContainers[0].name} {.spec.volumes[?(@.name=="starling-state")]}`
			out, err := w.tryKubectl("get", "pod", name+"-0", "-o", fields)
			if err == nil && (!strings.HasPrefix(out, "starling ") || !strings.Contains(out, "persistentVolumeClaim")) {
				err = fmt.Errorf("it has %s", out)
			}
			return err
		})
	}
}

// valuesForArgoCD returns a file with the values of the guide's first example.
func (w *world) valuesForArgoCD() string {
	w.t.Helper()
	page, err := os.ReadFile("../../../../docs/how-to/deploy-with-argo-cd-or-flux.md")
	w.must("read the guide", err)
	_, example, _ := strings.Cut(string(page), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	var application struct {
		Spec struct {
			Source struct {
				Helm struct{ ValuesObject map[string]any }
			}
		}
	}
	w.must("read the Application", yaml.Unmarshal([]byte(example), &application))
	values, err := yaml.Marshal(application.Spec.Source.Helm.ValuesObject)
	w.must("encode the values", err)
	file := filepath.Join(w.t.TempDir(), "values.yaml")
	w.must("write the values", os.WriteFile(file, values, 0o600))
	return file
}

// If the API server adds a default within an atomic field, Argo CD reports a difference forever.
func TestASecondApplyWithTheValuesForArgoCDChangesNothing(t *testing.T) {
	w := newWorld(t)
	apply := fmt.Sprintf(`helm template starling %s --namespace %s --values %s --skip-tests \
		--kube-version 1.36 --api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy |
		kubectl apply -f -`, chart(t), w.ns, w.valuesForArgoCD())
	first := w.wantOutput(apply, "mutatingadmissionpolicy.", "mutatingadmissionpolicybinding.", " created")
	defer w.kubectl("delete", "mutatingadmissionpolicies,mutatingadmissionpolicybindings", w.ns+".starling")

	second := w.wantOutput(apply)
	if want := strings.Count(first, " created"); strings.Count(second, " unchanged") != want {
		t.Errorf("want all %d objects unchanged, got:\n%s", want, second)
	}
}
