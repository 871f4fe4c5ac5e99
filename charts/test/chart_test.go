package charttest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/starlingmesh/starling/node/config"
)

// aKey is a well-formed key that is used only in tests.
const aKey = "starling1-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaagm2d2"

// eachExample renders every file of ci/ in a cluster that already has the key.
func eachExample(t *testing.T, check func(t *testing.T, name string, files map[string]string, notes string)) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(chartDir, "ci", "*.yaml"))
	if err != nil || len(names) < 10 {
		t.Fatalf("%d examples, %v", len(names), err)
	}
	for _, file := range names {
		name := strings.TrimSuffix(filepath.Base(file), ".yaml")
		t.Run(name, func(t *testing.T) {
			files, notes := exampleWorld(t, name).mustRender(t)
			check(t, name, files, notes)
		})
	}
}

func exampleWorld(t *testing.T, name string) world {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(chartDir, "ci", name+".yaml"))
	if err != nil {
		t.Fatal(err)
	}
	return newWorld(t, string(text)).withKey("cart-starling-key", map[string]string{"key": aKey})
}

func TestEveryPodIsRestricted(t *testing.T) {
	judge, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		t.Fatal(err)
	}
	level := api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()}
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		for name, p := range podsOf(objects(t, files)) {
			if r := policy.AggregateCheckResults(judge.EvaluatePod(level, &p.ObjectMeta, &p.Spec)); !r.Allowed {
				t.Errorf("%s: %s", name, r.ForbiddenDetail())
			}
			for _, c := range append(p.Spec.InitContainers, p.Spec.Containers...) {
				if c.SecurityContext.RunAsUser != nil || c.SecurityContext.ReadOnlyRootFilesystem == nil || !*c.SecurityContext.ReadOnlyRootFilesystem {
					t.Errorf("%s: %s has a fixed user ID or a writable root file system", name, c.Name)
				}
			}
		}
	})
}

// TestWhatAPodNamesIsThere checks that all objects exist to which pods refer. The API server does not check this, and the kubelet
// would wait for them forever.
func TestWhatAPodNamesIsThere(t *testing.T) {
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		list := objects(t, files)
		made := map[string]bool{"ConfigMap/kube-root-ca.crt": true, "Secret/given": true, "Secret/cart-starling-key": true} // existed before
		for _, o := range list {
			m := o.(metav1.Object)
			made[o.GetObjectKind().GroupVersionKind().Kind+"/"+m.GetName()] = true
			if errs := validation.IsDNS1123Subdomain(m.GetName()); len(errs) > 0 {
				t.Errorf("name %q: %v", m.GetName(), errs)
			}
			for k, v := range m.GetLabels() {
				if errs := append(validation.IsQualifiedName(k), validation.IsValidLabelValue(v)...); len(errs) > 0 {
					t.Errorf("label %s=%s: %v", k, v, errs)
				}
			}
		}
		service := one[*corev1.Service](t, withoutGateway(list))
		for name, p := range podsOf(list) {
			if !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(p.Labels)) {
				t.Errorf("%s is not in the Service", name)
			}
			for _, want := range named(p) {
				byCertManager := want == "Secret/cart-starling-tls" && made["Certificate/cart-starling"]
				if !made[want] && !byCertManager {
					t.Errorf("%s refers to %s, which does not exist", name, want)
				}
			}
			checkMounts(t, name, p)
		}
	})
}

// named returns the ConfigMaps and Secrets that a pod needs to start.
func named(p *corev1.Pod) []string {
	var list []string
	for _, v := range p.Spec.Volumes {
		if v.Secret != nil {
			list = append(list, "Secret/"+v.Secret.SecretName)
		}
		if v.Projected == nil {
			continue
		}
		for _, s := range v.Projected.Sources {
			if s.Secret != nil && (s.Secret.Optional == nil || !*s.Secret.Optional) {
				list = append(list, "Secret/"+s.Secret.Name)
			}
			if s.ConfigMap != nil && s.ConfigMap.Optional == nil {
				list = append(list, "ConfigMap/"+s.ConfigMap.Name)
			}
		}
	}
	return list
}

func checkMounts(t *testing.T, name string, p *corev1.Pod) {
	t.Helper()
	volumes, used := map[string]bool{}, map[string]bool{}
	for _, v := range p.Spec.Volumes {
		if volumes[v.Name] {
			t.Errorf("%s has two volumes %s", name, v.Name)
		}
		volumes[v.Name] = true
	}
	containers, ports := map[string]bool{}, map[string]bool{}
	for _, c := range append(p.Spec.InitContainers, p.Spec.Containers...) {
		if containers[c.Name] {
			t.Errorf("%s has two containers %s", name, c.Name)
		}
		containers[c.Name] = true
		for _, m := range c.VolumeMounts {
			if used[m.Name] = true; !volumes[m.Name] {
				t.Errorf("%s: %s mounts the volume %s, which does not exist", name, c.Name, m.Name)
			}
		}
		for _, port := range c.Ports {
			if errs := validation.IsValidPortName(port.Name); len(errs) > 0 || ports[port.Name] {
				t.Errorf("%s: the port name %s of %s is used twice, or invalid: %v", name, port.Name, c.Name, errs)
			}
			ports[port.Name] = true
		}
	}
	for v := range volumes {
		if !used[v] {
			t.Errorf("%s: no container mounts the volume %s", name, v)
		}
	}
}

// TestTheAgentReadsItsConfiguration reads the ConfigMap with the code that the agent uses.
func TestTheAgentReadsItsConfiguration(t *testing.T) {
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		c := readConfig(t, objects(t, files))
		if c.Cluster == "" || c.HTTP.Listen == "" || c.API.Socket != "/run/starling/api.sock" || c.Admin.Socket != "/run/starling-admin/admin.sock" {
			t.Errorf("got %+v", c)
		}
	})
}

// readConfig returns the configuration in the ConfigMap as the agent reads it.
func readConfig(t *testing.T, list []runtime.Object) config.Config {
	t.Helper()
	return readConfigIn(t, list, namespace)
}

func readConfigIn(t *testing.T, list []runtime.Object, namespace string) config.Config {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"key", "accept_key", "gateway_token"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(aKey+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	list = slices.DeleteFunc(slices.Clone(list), func(o runtime.Object) bool {
		m, ok := o.(*corev1.ConfigMap)
		return ok && m.Data["config.yaml"] == "" // the dashboard for Grafana
	})
	data := oneIn[*corev1.ConfigMap](t, list, namespace).Data
	text := strings.ReplaceAll(data["newest.yaml"], "file:/etc/starling/", "file:"+dir+"/")
	c, err := config.Parse("config.yaml", []byte(text))
	if err == nil {
		err = c.Validate("config.yaml")
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return c
}

// podsOf returns the pods that the objects create, by name.
func podsOf(list []runtime.Object) map[string]*corev1.Pod {
	pods := map[string]*corev1.Pod{}
	for _, d := range all[*appsv1.Deployment](list) {
		pods["deployment/"+d.Name] = &corev1.Pod{ObjectMeta: d.Spec.Template.ObjectMeta, Spec: d.Spec.Template.Spec}
	}
	for _, p := range all[*corev1.Pod](list) {
		pods["pod/"+p.Name] = p
	}
	return pods
}

// TestTheImageIsTheOneThatIsBuilt checks that `make image` creates an image with the name that the pods use.
func TestTheImageIsTheOneThatIsBuilt(t *testing.T) {
	source, err := os.ReadFile("../../release/image/main.go")
	if err != nil {
		t.Fatal(err)
	}
	built := regexp.MustCompile(`const defaultName = "(.+)"`).FindStringSubmatch(string(source))
	files, _ := newWorld(t, "{}").mustRender(t)
	wanted := one[*appsv1.Deployment](t, objects(t, files)).Spec.Template.Spec.InitContainers[0].Image
	if len(built) != 2 || built[1] != wanted {
		t.Errorf("built %q, wanted %s", built, wanted)
	}
}
