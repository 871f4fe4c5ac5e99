package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/cmd/starling/inject/injecttest"
	"github.com/starlingmesh/starling/tests/e2e/kube/build"
	"github.com/starlingmesh/starling/tests/e2e/kube/plane"
)

// readAsKubectl returns the objects of a stream, as kubectl reads it.
func readAsKubectl(text string) (all []unstructured.Unstructured, err error) {
	d := kubeyaml.NewYAMLOrJSONDecoder(strings.NewReader(text), 4096)
	for {
		var o unstructured.Unstructured
		if err := d.Decode(&o.Object); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		if o.IsList() {
			if err := o.EachListItem(func(item runtime.Object) error {
				all = append(all, *item.(*unstructured.Unstructured))
				return nil
			}); err != nil {
				return nil, err
			}
		} else if len(o.Object) > 0 {
			all = append(all, o)
		}
	}
}

// accepts asks the API server whether it would create an object, and returns the object as the server would store it.
func accepts(ctx context.Context, o *unstructured.Unstructured) (stored []byte, err error) {
	body, err := json.Marshal(o.Object)
	if err != nil {
		return nil, err
	}
	path := "/apis/" + o.GetAPIVersion()
	if !strings.Contains(o.GetAPIVersion(), "/") {
		path = "/api/" + o.GetAPIVersion()
	}
	return control.Admin().Discovery().RESTClient().Post().AbsPath(path, "namespaces", "default", strings.ToLower(o.GetKind())+"s").
		Param("dryRun", "All").Param("fieldValidation", "Strict").SetHeader("Content-Type", "application/json").Body(body).Do(ctx).Raw()
}

// allAccepted returns an error if a stream has an object that the API server rejects.
func allAccepted(ctx context.Context, text string) error {
	objects, err := readAsKubectl(text)
	for i := range objects {
		if err == nil {
			_, err = accepts(ctx, &objects[i])
		}
	}
	return err
}

func injected(t *testing.T, manifests string) string {
	t.Helper()
	p, err := inject.ForRelease("starling")
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if _, err := p.Inject(strings.NewReader(manifests), &out, nil); err != nil {
		t.Fatalf("%v\n%s", err, manifests)
	}
	return out.String()
}

// cmd/starling/inject checks that the text and its meaning stay as they are.
func TestInjectedManifestsAreAccepted(t *testing.T) {
	const count = 300
	accepted := 0
	for seed := range uint64(count) {
		before := injecttest.Manifests(seed)
		if err := allAccepted(t.Context(), before); err != nil {
			t.Logf("seed %d: not accepted before: %v", seed, err)
			continue
		}
		accepted++
		if after := injected(t, before); allAccepted(t.Context(), after) != nil {
			t.Errorf("seed %d: %v\n%s\n=== after\n%s", seed, allAccepted(t.Context(), after), before, after)
		}
	}
	t.Logf("the API server accepted %d of %d manifests before", accepted, count)
	if accepted < count*9/10 {
		t.Error("want more than 90 % of the generated manifests to be valid")
	}
}

// TestThePolicyAddsWhatInjectAdds: a pod with the label of the cluster is stored as if `starling inject` had added the sidecar.
func TestThePolicyAddsWhatInjectAdds(t *testing.T) { comparePolicyWithInject(t, "1.36", "v1") }

// The API server imitates the oldest version with the beta API, and has the flags that the README of the chart names.
// The test must not run in parallel, because it replaces the control plane.
func TestThePolicyAddsTheSameWithTheBetaAPI(t *testing.T) {
	beta, err := plane.Start(t.Context(), plane.Options{APIServerFlags: []string{
		"--emulated-version=1.34", "--feature-gates=MutatingAdmissionPolicy=true",
		"--emulation-forward-compatible", // the server reads the policies as v1, also when it emulates 1.34
		"--runtime-config=admissionregistration.k8s.io/v1beta1=true",
	}}, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	usual := control
	control = beta
	t.Cleanup(func() {
		control = usual
		if err := beta.Close(); err != nil {
			t.Error(err)
		}
	})
	comparePolicyWithInject(t, "1.34", "v1beta1")
}

func comparePolicyWithInject(t *testing.T, version, api string) {
	t.Helper()
	w := newWorld(t)
	helm, err := build.Program(t.Context(), "helm", os.Stderr)
	w.must("find Helm", err)
	c := exec.CommandContext(t.Context(), helm, "template", "starling", "../../../charts/starling", "--namespace=default", "--show-only=templates/autoinject.yaml",
		"--kube-version="+version, "--api-versions=admissionregistration.k8s.io/"+api+"/MutatingAdmissionPolicy",
		"--set=autoInject.enabled=true,security.existingSecret=starling-key,demo.enabled=false")
	c.Stderr = os.Stderr
	policy, err := c.Output()
	w.must("render the policy", err)
	kubernetes, err := build.Program(t.Context(), "kubernetes", os.Stderr)
	w.must("find kubectl", err)
	kubectl := func(verb string) {
		c := exec.CommandContext(context.WithoutCancel(t.Context()), kubernetes, "kubectl", "--kubeconfig="+control.File("admin.kubeconfig"), verb, "-f", "-")
		c.Stdin = bytes.NewReader(policy)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("kubectl %s: %v: %s", verb, err, out)
		}
	}
	kubectl("apply")
	t.Cleanup(func() { kubectl("delete") })

	labeled := "apiVersion: v1\nkind: Pod\nmetadata: {name: a, labels: {starlingmesh.github.io/cluster: starling}}\nspec: {containers: [{name: a, image: a}]}\n"
	w.await("the policy is in force", patience, func() error {
		if pod := w.stored(labeled); len(pod.Spec.InitContainers) == 0 {
			return errors.New("a labeled pod gets no sidecar")
		}
		return nil
	})
	placeholder := w.stored(strings.Replace(labeled, "image: a", "image: auto", 1)).Spec
	if len(placeholder.InitContainers) == 0 || placeholder.Containers[0].Lifecycle != nil {
		t.Errorf("want a sidecar, and no hook in Istio's placeholder container; got %+v", placeholder)
	}
	compared := 0
	for seed := range uint64(300) {
		objects, err := readAsKubectl(injecttest.Manifests(seed))
		if err != nil {
			continue
		}
		for _, o := range objects {
			if o.GetKind() != "Pod" {
				continue
			}
			text, err := yaml.Marshal(o.Object)
			w.must("write the pod", err)
			o.SetLabels(map[string]string{"app": "a", "starlingmesh.github.io/cluster": "starling"})
			label, err := yaml.Marshal(o.Object)
			w.must("write the labeled pod", err)
			byPolicy, byInject := w.stored(string(label)), w.stored(injected(t, string(text)))
			if compared++; !equality.Semantic.DeepEqual(byPolicy.Spec, byInject.Spec) {
				a, _ := yaml.Marshal(byPolicy.Spec)
				b, _ := yaml.Marshal(byInject.Spec)
				t.Errorf("seed %d:\n%s\n=== by the policy\n%s\n=== by inject\n%s", seed, text, a, b)
			}
		}
	}
	t.Logf("%d pods are the same", compared)
	if compared < 20 {
		t.Error("want more pods to compare")
	}
}

// stored returns a pod as the API server would store it, without the token that every pod gets, and with its volumes in order.
func (w *world) stored(text string) *corev1.Pod {
	w.t.Helper()
	objects, err := readAsKubectl(text)
	w.must("read the pod", err)
	data, err := accepts(w.t.Context(), &objects[0])
	if err != nil {
		w.t.Fatalf("create a pod: %v\n%s", err, text)
	}
	pod := &corev1.Pod{}
	w.must("read the stored pod", json.Unmarshal(data, pod))
	// Without the pod definition of the release, inject names the ConfigMap of the release instead of an annotation.
	for _, v := range pod.Spec.Volumes {
		if v.Name == "starling-config" {
			v.Projected.Sources = v.Projected.Sources[1:]
		}
	}
	isToken := func(name string) bool { return strings.HasPrefix(name, "kube-api-access-") }
	pod.Spec.Volumes = slices.DeleteFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return isToken(v.Name) })
	slices.SortFunc(pod.Spec.Volumes, func(a, b corev1.Volume) int { return strings.Compare(a.Name, b.Name) })
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			list[i].VolumeMounts = slices.DeleteFunc(list[i].VolumeMounts, func(m corev1.VolumeMount) bool { return isToken(m.Name) })
		}
	}
	return pod
}
