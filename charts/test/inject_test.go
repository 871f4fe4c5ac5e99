package charttest

import (
	"bytes"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/starlingmesh/starling/cmd/starling/inject"
)

const podFile = "../../cmd/starling/inject/pod.yaml"

// TestThePodThatInjectKnowsIsCurrent renders the template of the chart for a release with a placeholder as its name. It omits the
// annotations with the configuration, which depend on the release, so the pod reads config.yaml in the release's
// ConfigMap.
func TestThePodThatInjectKnowsIsCurrent(t *testing.T) {
	w := newWorld(t, "{fullnameOverride: __NAME__}").withKey("__NAME__-key", map[string]string{"key": aKey})
	w.chart.Templates = append(w.chart.Templates,
		&common.File{Name: "templates/pod.yaml", Data: []byte(`{{ include "starling.pod" . }}`)})
	files, err := w.render()
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.WriteString("# Code generated from charts/starling by charts/test; DO NOT EDIT.\n")
	skip := ""
	for line := range strings.Lines(files["starling/templates/pod.yaml"] + "\n") {
		depth := line[:len(line)-len(strings.TrimLeft(line, " "))]
		if skip != "" && len(depth) > len(skip) {
			continue
		}
		if skip = ""; strings.TrimSpace(line) == "annotations:" {
			skip = depth
			continue
		}
		b.WriteString(line)
	}
	carried := regexp.MustCompile(`downwardAPI: {items: \[{path: config.yaml.*`)
	const shared = `configMap: {name: "__NAME__", items: [{key: config.yaml, path: config.yaml}]}`
	current(t, podFile, carried.ReplaceAllString(b.String(), shared))
}

const plainDeployment = `
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cart
spec:
  replicas: 3
  selector:
    matchLabels: {app: cart}
  template:
    metadata:
      labels: {app: cart}
    spec:
      containers:
        - name: cart
          image: cart:dev
`

// TestInjectDoesWhatTheIncludesDo compares two versions of a Deployment: one that uses the templates of the chart, and one that
// is changed by starling inject.
func TestInjectDoesWhatTheIncludesDo(t *testing.T) {
	files, _ := newExample(t, "{}").mustRender(t)
	list := objects(t, files)
	want := one[*appsv1.Deployment](t, list)
	byName, err := inject.ForRelease(release)
	if err != nil {
		t.Fatal(err)
	}
	plain := want.DeepCopy() // a pod that is injected by name does not carry its configuration
	plain.Spec.Template.Annotations = nil
	configSources(&plain.Spec.Template.Spec)[0] = sharedSource
	wantInjected(t, byName, plain)

	byConfigMap, err := inject.Parse([]byte(one[*corev1.ConfigMap](t, list).Data["pod.yaml"]))
	if err != nil {
		t.Fatal(err)
	}
	want.Spec.Template.Annotations = annotationsOf(t, list)
	wantInjected(t, byConfigMap, want)
}

// TestInjectTakesTheValuesOfTheRelease checks that inject uses the ConfigMap of the release.
func TestInjectTakesTheValuesOfTheRelease(t *testing.T) {
	for _, values := range []string{
		"{discovery: {strategy: dns}, security: {certificates: {existingSecret: given}}}",
		"{ports: {starling: 1, http: 2}, sidecar: {settleSeconds: 0}, image: {tag: next}, security: {existingSecret: given}}",
	} {
		files, _ := newExample(t, "starling: "+values).mustRender(t)
		list := objects(t, files)
		p, err := inject.Parse([]byte(one[*corev1.ConfigMap](t, list).Data["pod.yaml"]))
		if err != nil {
			t.Fatal(err)
		}
		want := one[*appsv1.Deployment](t, list)
		want.Spec.Template.Annotations = annotationsOf(t, list)
		wantInjected(t, p, want)
	}
}

// annotationsOf returns the annotations of the pod in the ConfigMap.
func annotationsOf(t *testing.T, list []runtime.Object) map[string]string {
	t.Helper()
	var p corev1.Pod
	if err := yaml.Unmarshal([]byte(one[*corev1.ConfigMap](t, list).Data["pod.yaml"]), &p); err != nil {
		t.Fatal(err)
	}
	return p.Annotations
}

func wantInjected(t *testing.T, p inject.Pod, want *appsv1.Deployment) {
	t.Helper()
	var out bytes.Buffer
	if _, err := p.Inject(strings.NewReader(plainDeployment), &out, nil); err != nil {
		t.Fatal(err)
	}
	got := one[*appsv1.Deployment](t, objects(t, map[string]string{"injected": out.String()}))
	if !reflect.DeepEqual(got, want) {
		a, _ := yaml.Marshal(got)
		b, _ := yaml.Marshal(want)
		t.Errorf("- injected, + by the templates: %s", difference(string(a), string(b)))
	}
	once := out.String()
	out.Reset()
	if _, err := p.Inject(strings.NewReader(once), &out, nil); err != nil || out.String() != once {
		t.Errorf("injected twice: %v, %s", err, difference(once, out.String()))
	}
}
