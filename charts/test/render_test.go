package charttest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "write what is generated, and the golden files, in place of comparing")

const (
	chartDir  = "../starling"
	release   = "cart"
	namespace = "shop"
	kube      = "v1.37.3"
)

// A world is the input for rendering a chart: the chart, the values, the Kubernetes version and, unless objects is nil, the
// objects in the cluster.
type world struct {
	release, namespace string

	chart   *chart.Chart
	values  map[string]any
	kube    string
	apis    []string // those that are off by default
	objects []runtime.Object
	upgrade bool // whether the release already exists
}

// newWorld returns the chart with a cluster in which the release has no objects.
func newWorld(t *testing.T, values string) world {
	t.Helper()
	c, err := loader.Load(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	w := world{release: release, namespace: namespace, chart: c, kube: kube, objects: []runtime.Object{
		&corev1.ServiceAccount{Namespace: namespace, Name: "default"},
	}}
	if err := yaml.Unmarshal([]byte(values), &w.values); err != nil {
		t.Fatal(err)
	}
	return w
}

// withKey returns a world whose cluster already has a Secret for the key.
func (w world) withKey(name string, data map[string]string) world {
	s := &corev1.Secret{Namespace: namespace, Name: name, Data: map[string][]byte{}}
	for k, v := range data {
		s.Data[k] = []byte(v)
	}
	w.objects = append(slices.Clone(w.objects), s)
	return w
}

// GetClientFor gives the template function lookup access to the objects.
func (w world) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	gv, err := schema.ParseGroupVersion(apiVersion)
	if err != nil {
		return nil, false, err
	}
	resource := gv.WithResource(strings.ToLower(kind) + "s")
	return fake.NewSimpleDynamicClient(scheme.Scheme, w.objects...).Resource(resource), kind != "Namespace", nil
}

// render renders the chart and returns the text of each file.
func (w world) render() (map[string]string, error) {
	if w.objects == nil {
		return w.renderWith(nil)
	}
	return w.renderWith(w)
}

// renderWith renders the chart with the given cluster. nil means no access to a cluster.
func (w world) renderWith(cluster engine.ClientProvider) (map[string]string, error) {
	c := *w.chart
	values, err := util.CoalesceValues(&c, w.values)
	if err != nil {
		return nil, err
	}
	if err := chartutil.ProcessDependencies(&c, values); err != nil {
		return nil, err
	}
	version, err := common.ParseKubeVersion(w.kube)
	if err != nil {
		return nil, err
	}
	caps := *common.DefaultCapabilities
	caps.KubeVersion = *version
	caps.APIVersions = slices.Concat(caps.APIVersions, w.apis)
	if strings.Compare(w.kube, "v1.36") > 0 {
		caps.APIVersions = append(slices.Clone(caps.APIVersions), "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy")
	}
	options := common.ReleaseOptions{
		Name: w.release, Namespace: w.namespace, Revision: 1, IsInstall: !w.upgrade, IsUpgrade: w.upgrade,
	}
	top, err := util.ToRenderValues(&c, w.values, options, &caps)
	if err != nil {
		return nil, err
	}
	if cluster == nil {
		return engine.Render(&c, top)
	}
	return engine.RenderWithClientProvider(&c, top, cluster)
}

// mustRender returns the rendered files that are not empty. It returns the notes separately.
func (w world) mustRender(t *testing.T) (files map[string]string, notes string) {
	t.Helper()
	all, err := w.render()
	if err != nil {
		t.Fatal(err)
	}
	files = map[string]string{}
	for name, text := range all {
		switch {
		case strings.HasSuffix(name, "NOTES.txt"):
			if !strings.Contains(name, "/charts/") {
				notes = text
			}
		case strings.TrimSpace(text) != "":
			files[name] = text
		}
	}
	return files, notes
}

// refused reports an error unless rendering fails with an error that contains all words.
func (w world) refused(t *testing.T, words ...string) {
	t.Helper()
	_, err := w.render()
	if err == nil {
		t.Fatal("want an error, but the chart was rendered")
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("the error %q does not contain %q", err, word)
		}
	}
}

// strict decodes manifests like an API server with --validate=strict. Unknown and duplicate fields are errors.
var strict = func() runtime.Decoder {
	s := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{scheme.AddToScheme, monitoring.AddToScheme, certmanager.AddToScheme} {
		if err := add(s); err != nil {
			panic(err)
		}
	}
	return serializer.NewCodecFactory(s, serializer.EnableStrict).UniversalDeserializer()
}()

// objects decodes all documents in the files.
func objects(t *testing.T, files map[string]string) []runtime.Object {
	t.Helper()
	var list []runtime.Object
	for _, name := range sorted(files) {
		for doc := range strings.SplitSeq("\n"+files[name], "\n---") {
			if blank(doc) {
				continue
			}
			o, _, err := strict.Decode([]byte(doc), nil, nil)
			if err != nil {
				t.Fatalf("%s: %v\n%s", name, err, doc)
			}
			list = append(list, o)
		}
	}
	return list
}

// blank reports whether a document is empty or contains only comments.
func blank(doc string) bool {
	for line := range strings.Lines(doc) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			return false
		}
	}
	return true
}

// all returns the objects of one type.
func all[T any](list []runtime.Object) []T {
	var of []T
	for _, o := range list {
		if x, ok := o.(T); ok {
			of = append(of, x)
		}
	}
	return of
}

// one returns the only object of its type in the namespace of the release.
func one[T any](t *testing.T, list []runtime.Object) T {
	t.Helper()
	return oneIn[T](t, list, namespace)
}

// oneIn returns the only object of its type in a namespace.
func oneIn[T any](t *testing.T, list []runtime.Object, namespace string) T {
	t.Helper()
	of := all[T](slices.DeleteFunc(slices.Clone(list), func(o runtime.Object) bool {
		m, ok := o.(metav1.Object)
		return ok && m.GetNamespace() != "" && m.GetNamespace() != namespace
	}))
	if len(of) != 1 {
		t.Fatalf("%d of %T, want one", len(of), *new(T))
	}
	return of[0]
}

func sorted[V any](m map[string]V) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// current compares a generated file with the wanted text, or writes the file if the flag update is set.
func current(t *testing.T, file, want string) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("%v; run `make generate` to write it", err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date; if the change is intended, run `make generate`:\n%s", file, difference(string(got), want))
	}
}

// difference returns the first line that differs.
func difference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range max(len(g), len(w)) {
		a, b := "(end)", "(end)"
		if i < len(g) {
			a = g[i]
		}
		if i < len(w) {
			b = w[i]
		}
		if a != b {
			return fmt.Sprintf("line %d\n- %s\n+ %s", i+1, a, b)
		}
	}
	return ""
}
