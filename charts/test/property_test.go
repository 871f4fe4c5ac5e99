package charttest

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/strategies/kubernetes"
)

// A draw is a random valid installation. Its strings are what the user means. values has them as Helm passes them on.
type draw struct {
	r *rand.Rand

	release, namespace, other, kube, cluster, tag, secret, entry, issuer, pullSecret string

	labels    map[string]string
	env       []corev1.EnvVar
	resources object
	values    object
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// name returns a DNS label. Most of them mean something else in YAML unless they are quoted.
func (d *draw) name() string {
	return pick(d.r, "cart", "3d-shop", "2024", "12345678", "007", "0x1f", "0o17", "1e3", "true", "no", "y", "null", "2024-01-01", "a--b")
}

// text returns a string with characters that are special in YAML, JSON or CEL.
func (d *draw) text() string {
	return pick(d.r, d.name(), "", "1.10", "~", "a: b", "# c", `"d" \n`, "it's", "{e}", "dyn(f)", "<g> & ü", "two\nlines\n", " h ")
}

// passed returns a string as Helm can pass it: digits become an int64 with --set, and a float64 in a file.
func (d *draw) passed(s string) any {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && s[0] != '0' {
		return pick[any](d.r, s, n, float64(n))
	}
	return s
}

func newDraw(seed uint64) *draw {
	r := rand.New(rand.NewPCG(seed, 0))
	d := &draw{r: r, kube: pick(r, "v1.29.0", "v1.35.1", kube, kube)}
	d.release = pick(r, d.name(), d.name(), "my.shop", "starling", strings.Repeat("1", 53), strings.Repeat("a", 51)+".b")
	d.namespace, d.other, d.secret, d.issuer, d.pullSecret = d.name(), d.name(), d.name(), d.name(), d.name()
	d.cluster, d.tag, d.entry = pick(r, "", d.name()), pick(r, d.name(), "1.10", "v1_2"), pick(r, d.name(), ".key")
	d.labels = map[string]string{d.name(): d.name(), pick(r, "team", "app.kubernetes.io/name"): pick(r, d.name(), "")}
	d.env = []corev1.EnvVar{{Name: "ROLE", Value: d.text()}, {Name: pick(r, "N", "GOMEMLIMIT", "STARLING_NAME", "STARLING_ZONE"), Value: d.text()}}
	d.resources = object{
		"requests": object{"cpu": pick[any](r, 0.1, 0.001, "30m", "0.25"), "memory": pick[any](r, "64Mi", 6.4e7), "ephemeral-storage": "1Mi"},
		"limits":   object{"cpu": pick[any](r, 0.5, 1.5, 2.0, int64(1)), "memory": pick[any](r, "1.5Gi", 8e9, int64(1<<27)), "ephemeral-storage": "1e9"},
	}
	coin := func() bool { return r.IntN(2) == 0 }
	labels := func() object { return as[object](d.labels) }
	d.values = object{
		"cluster": d.passed(d.cluster), "namespaces": []any{d.passed(d.other)}, "commonLabels": labels(),
		"nameOverride": d.passed(pick(r, "", "", d.name())), "fullnameOverride": d.passed(pick(r, "", "", d.name())),
		"image": object{"tag": d.passed(d.tag)}, "global": object{"imagePullSecrets": []any{d.pullSecret}},
		"autoInject": object{"enabled": d.kube == kube}, "networkPolicy": object{"enabled": coin()},
		"podMonitor": object{"enabled": coin(), "labels": labels()}, "grafanaDashboard": object{"enabled": coin(), "labels": labels()},
		"discovery": object{"strategy": pick(r, "kubernetes", "kubernetes", "dns", "gossip"), "resource": pick(r, "pods", "endpointslices")},
		"sidecar":   object{"resources": d.resources, "env": as[[]any](d.env), "readiness": coin()},
		"demo":      object{"replicas": pick(r, 0.0, 1.0, 1e6), "podLabels": labels()},
		"security": pick(r,
			object{"keyEntry": d.entry},
			object{"keyEntry": d.entry, "existingSecret": d.passed(d.secret)},
			object{"certificates": object{"existingSecret": d.passed(d.secret)}},
			object{"certificates": object{"certManager": object{"enabled": true, "issuer": object{"name": d.passed(d.issuer)}}}},
		),
	}
	if as[object](d.values["security"])["certificates"] != nil { // gossip needs a pre-shared key
		discovery := as[object](d.values["discovery"])
		discovery["strategy"] = pick(r, "kubernetes", "dns")
		d.values["discovery"] = discovery
	}
	return d
}

// as converts a value to another type with the same JSON.
func as[T any](v any) (t T) {
	text, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(text, &t)
	}
	if err != nil {
		panic(err)
	}
	return t
}

func wantEqual(t *testing.T, what string, got, want any) {
	t.Helper()
	if !equality.Semantic.DeepEqual(got, want) {
		t.Errorf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

// TestRandomValidValuesArriveUnchanged renders random values, and compares them with what Kubernetes and the sidecar read.
func TestRandomValidValuesArriveUnchanged(t *testing.T) {
	base := newWorld(t, "{}")
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d, w := newDraw(seed), base
			t.Logf("release %q in namespace %q on %s with %v", d.release, d.namespace, d.kube, d.values)
			w.release, w.namespace, w.kube, w.values = d.release, d.namespace, d.kube, d.values
			w.objects = []runtime.Object{&corev1.ServiceAccount{Namespace: d.namespace, Name: "default"}}
			files, _ := w.mustRender(t)
			list := objects(t, files)
			demo := oneIn[*appsv1.Deployment](t, list, d.namespace)
			d.checkMetadata(t, list, demo)
			d.checkPod(t, list, &demo.Spec.Template)
			d.checkSecurity(t, list, &demo.Spec.Template)
			d.checkDiscovery(t, list, &demo.Spec.Template)
		})
	}
}

func (d *draw) checkMetadata(t *testing.T, list []runtime.Object, demo *appsv1.Deployment) {
	t.Helper()
	for _, m := range append(all[metav1.Object](list), &demo.Spec.Template) {
		if _, template := m.(*corev1.PodTemplateSpec); !template {
			wantEqual(t, "problems of the name "+m.GetName(), validation.IsDNS1123Subdomain(m.GetName()), []string{})
		}
		if !slices.Contains([]string{"", d.namespace, d.other}, m.GetNamespace()) {
			t.Errorf("%T is in the namespace %q", m, m.GetNamespace())
		}
		got := maps.Clone(m.GetLabels())
		maps.DeleteFunc(got, func(k, _ string) bool { _, given := d.labels[k]; return !given })
		wantEqual(t, fmt.Sprintf("labels of %T", m), got, d.labels)
	}
	wantEqual(t, "release", demo.Spec.Selector.MatchLabels["app.kubernetes.io/instance"], d.release)
	if d.values["nameOverride"] == "" && d.values["fullnameOverride"] == "" {
		p, err := inject.ForRelease(d.release)
		if err != nil {
			t.Fatal(err)
		}
		wantEqual(t, "ConfigMap of starling inject", p.Needs(), configSources(&demo.Spec.Template.Spec)[1].ConfigMap.Name)
	}
}

func (d *draw) checkPod(t *testing.T, list []runtime.Object, pod *corev1.PodTemplateSpec) {
	t.Helper()
	sidecar := pod.Spec.InitContainers[0]
	wantEqual(t, "image", sidecar.Image, "ghcr.io/starlingmesh/starling:"+d.tag)
	wantEqual(t, "pull secret", pod.Spec.ImagePullSecrets[0].Name, d.pullSecret)
	wantEqual(t, "resources", sidecar.Resources, as[corev1.ResourceRequirements](d.resources))
	wantEqual(t, "variables", slices.DeleteFunc(slices.Clone(sidecar.Env), func(e corev1.EnvVar) bool {
		return e.Name != d.env[0].Name && e.Name != d.env[1].Name
	}), d.env)
	wantEqual(t, "preStop.sleep", pod.Spec.Containers[0].Lifecycle != nil, d.kube != "v1.29.0")
	if d.kube == kube {
		policy := oneIn[*admissionv1.MutatingAdmissionPolicy](t, list, "")
		wantEqual(t, "sidecar of the admission policy", sidecarIn(t, policy.Spec.Mutations[0].JSONPatch.Expression), sidecar)
	}
}

// sidecarIn returns the container that an expression of the admission policy adds. Its literals are JSON with calls of dyn.
func sidecarIn(t *testing.T, expression string) (c corev1.Container) {
	t.Helper()
	_, literal, _ := strings.Cut(expression, `path: "/spec/initContainers/0", value: `)
	literal = regexp.MustCompile(`("(?:[^"\\]|\\.)*")|dyn\(|\)`).ReplaceAllString(literal, "$1")
	if err := json.NewDecoder(strings.NewReader(literal)).Decode(&c); err != nil {
		t.Fatalf("%v\n%s", err, literal)
	}
	return c
}

func (d *draw) checkSecurity(t *testing.T, list []runtime.Object, pod *corev1.PodTemplateSpec) {
	t.Helper()
	want := d.secret
	switch {
	case len(all[*corev1.Secret](list)) > 0:
		secret := oneIn[*corev1.Secret](t, list, d.other)
		want = secret.Name
		wantEqual(t, "entries of the Secret", sorted(secret.StringData), []string{d.entry})
	case len(all[*certmanager.Certificate](list)) > 0:
		certificate := oneIn[*certmanager.Certificate](t, list, d.other)
		want = certificate.Spec.SecretName
		wantEqual(t, "issuer", certificate.Spec.IssuerRef.Name, d.issuer)
	}
	wantEqual(t, "Secret of the pod", named(&corev1.Pod{Spec: pod.Spec})[1], "Secret/"+want)
}

func (d *draw) checkDiscovery(t *testing.T, list []runtime.Object, pod *corev1.PodTemplateSpec) {
	t.Helper()
	services := all[*corev1.Service](list)
	services = slices.DeleteFunc(services, func(s *corev1.Service) bool { return s.Namespace != d.other })
	service := services[0] // a name that begins with a digit has a second one
	valid := validation.IsDNS1035Label
	if d.kube == kube {
		valid = validation.IsDNS1123Label
	}
	wantEqual(t, "problems of the name of the Service", valid(service.Name), []string{})
	wantEqual(t, "the Service selects the pod", labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(pod.Labels)), true)
	c := readConfigIn(t, list, d.namespace)
	if want := d.namespace + "/" + d.release; c.Cluster != d.cluster && (d.cluster != "" || c.Cluster != want) {
		t.Errorf("the cluster is called %q", c.Cluster)
	}
	source, isAPI := c.Discovery.Sources[0].Options.(*kubernetes.Config)
	switch {
	case !isAPI:
		if text := fmt.Sprint(c.Discovery.Sources[0].Options); !strings.Contains(text, service.Name+"."+d.other+".svc") {
			t.Errorf("the source does not use the Service %s: %s", service.Name, text)
		}
		return
	case source.Resource == kubernetes.Pods:
		wantEqual(t, "selector", source.LabelSelector, labels.Set(service.Spec.Selector).String())
	default:
		wantEqual(t, "services", source.Services, []string{service.Name})
	}
	if d.other != d.namespace {
		wantEqual(t, "namespaces", source.Namespaces, []string{d.namespace, d.other})
	}
}

func TestAServiceKeepsItsPrefixAfterAnUpgradeOfKubernetes(t *testing.T) {
	w := newWorld(t, "{fullnameOverride: 3d}")
	w.objects = append(w.objects, &corev1.Service{Namespace: namespace, Name: "starling-3d"})
	files, _ := w.mustRender(t)
	wantEqual(t, "name", one[*corev1.Service](t, objects(t, files)).Name, "starling-3d")
}

func TestValuesThatCannotWorkAreRefused(t *testing.T) {
	for values, why := range map[string]string{
		"{autoInject: {enabled: true}, sidecar: {native: false}}": "requires sidecar.native=true",
		"{sidecar: {settleSeconds: 31}}":                          "greater than demo.terminationGracePeriodSeconds",
		"{image: {tag: 1.10}}":                                    "/image/tag",
	} {
		newWorld(t, values).refused(t, why)
	}
}

// TestTheSidecarCanReadTheCertificateOfItsPod: the CSI driver of cert-manager lets only root and the group in fs-group read the files.
func TestTheSidecarCanReadTheCertificateOfItsPod(t *testing.T) {
	volumes := 0
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		for _, p := range podsOf(objects(t, files)) {
			for _, v := range p.Spec.Volumes {
				if v.CSI != nil {
					volumes++
					wantEqual(t, "group", v.CSI.VolumeAttributes["csi.cert-manager.io/fs-group"], "65532")
				}
			}
		}
	})
	if volumes == 0 {
		t.Error("no example uses the CSI driver")
	}
}
