package charttest

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/strvals"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func TestAutoInjectNamesTheAlternativesOnOldVersions(t *testing.T) {
	w := newWorld(t, "{autoInject: {enabled: true}}")
	w.kube = "v1.35.4"
	w.refused(t, "requires Kubernetes 1.36", "starling inject", "--api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy")
}

func TestAutoInjectUsesTheBetaAPIOnlyIfThereIsNoOther(t *testing.T) {
	for version, want := range map[string]string{"v1.34.2": "v1beta1", "v1.35.4": "v1beta1", kube: "v1"} {
		w := newWorld(t, "{autoInject: {enabled: true}}")
		w.kube = version
		w.apis = []string{"admissionregistration.k8s.io/v1beta1/MutatingAdmissionPolicy"}
		files, _ := w.mustRender(t)
		var got []string
		for _, o := range objects(t, files) {
			if kind := o.GetObjectKind().GroupVersionKind(); kind.Group == "admissionregistration.k8s.io" {
				got = append(got, kind.Version)
			}
		}
		wantEqual(t, "the policy and its binding on "+version, strings.Join(got, " "), want+" "+want)
	}
}

// Only the section about the label may need more than the README requires at its top.
func TestTheValuesInTheReadmeInstallOnEachSupportedVersion(t *testing.T) {
	readme, err := os.ReadFile(chartDir + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`(?s)\n### With a label\n.*?\n#`).ReplaceAllString(string(readme), "")
	commands := regexp.MustCompile(`(?s)--set ([\w.=,]+)(?: --values - <<'EOF'\n(.*?)\nEOF)?`)
	found := commands.FindAllStringSubmatch(text, -1)
	if len(found) < 3 {
		t.Fatalf("the README has only these values: %q", found)
	}
	for _, command := range found {
		for _, version := range []string{"v1.29.0", "v1.32.0", "v1.35.0"} {
			w := newWorld(t, cmp.Or(command[2], "{}"))
			w.kube = version
			if err := strvals.ParseInto(command[1], w.values); err != nil {
				t.Fatal(err)
			}
			if _, err := w.render(); err != nil {
				t.Errorf("%s on %s: %v", command[0], version, err)
			}
		}
	}
}

// TestImagesComeFromTheGlobalRegistry also checks the pull secrets, which can be strings or objects with a name.
func TestImagesComeFromTheGlobalRegistry(t *testing.T) {
	tag := newWorld(t, "{}").chart.Metadata.Version
	for repository, want := range map[string]string{
		"ghcr.io/starlingmesh/starling": "mirror.example.com/starlingmesh/starling:" + tag,
		"localhost:5000/starling":       "mirror.example.com/starling:" + tag,
		"starlingmesh/starling":         "mirror.example.com/starlingmesh/starling:" + tag,
	} {
		files, _ := newWorld(t, "{global: {imageRegistry: mirror.example.com, imagePullSecrets: [a, {name: b}]}, image: {repository: '"+repository+"', pullSecrets: [{name: c}]}}").mustRender(t)
		for name, p := range podsOf(objects(t, files)) {
			for _, c := range append(p.Spec.InitContainers, p.Spec.Containers...) {
				if c.Image != want {
					t.Errorf("%s: %s has the image %s, want %s", name, c.Name, c.Image, want)
				}
			}
			if s := p.Spec.ImagePullSecrets; len(s) != 3 || s[0].Name != "a" || s[1].Name != "b" || s[2].Name != "c" {
				t.Errorf("%s has the pull secrets %v", name, s)
			}
		}
	}
}

func TestCommonLabelsAreOnEveryResource(t *testing.T) {
	files, _ := newWorld(t, "{commonLabels: {team: platform}, networkPolicy: {enabled: true}, podMonitor: {enabled: true}, autoInject: {enabled: true}}").mustRender(t)
	list := objects(t, files)
	for _, o := range list {
		if m, ok := o.(metav1.Object); !ok || m.GetLabels()["team"] != "platform" {
			t.Errorf("%T has no common label", o)
		}
	}
	if one[*appsv1.Deployment](t, list).Spec.Selector.MatchLabels["team"] != "" {
		t.Error("a selector contains a common label, so users could not change the label later")
	}
}

// TestSocketsAreInMemory is necessary because the Cluster Autoscaler does not remove a node that has pods with local storage.
func TestSocketsAreInMemory(t *testing.T) {
	eachExample(t, func(t *testing.T, example string, files map[string]string, _ string) {
		for name, p := range podsOf(objects(t, files)) {
			for _, v := range p.Spec.Volumes {
				if v.EmptyDir != nil && strings.HasPrefix(v.Name, "starling-") && (v.EmptyDir.Medium != corev1.StorageMediumMemory || v.EmptyDir.SizeLimit == nil) {
					t.Errorf("%s: %s is on disk, or has no size limit", name, v.Name)
				}
			}
		}
	})
}

// TestTheExamplesForArgoCDAndFluxRender renders without access to a cluster, like these tools.
func TestTheExamplesForArgoCDAndFluxRender(t *testing.T) {
	page, err := os.ReadFile("../../docs/how-to/deploy-with-argo-cd-or-flux.md")
	if err != nil {
		t.Fatal(err)
	}
	rendered := 0
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		for doc := range strings.SplitSeq(block[1], "---\n") {
			var o struct {
				Kind string
				Spec struct {
					Values map[string]any
					Source struct {
						Helm struct{ ValuesObject map[string]any }
					}
				}
			}
			if err := yaml.Unmarshal([]byte(doc), &o); err != nil {
				t.Fatalf("%v\n%s", err, doc)
			}
			w := newWorld(t, "{}")
			w.objects = nil
			switch o.Kind {
			case "Application":
				w.values = o.Spec.Source.Helm.ValuesObject
			case "HelmRelease":
				w.values = o.Spec.Values
			default:
				continue
			}
			rendered++
			files, _ := w.mustRender(t)
			if list := objects(t, files); len(w.values) == 0 || len(list) < 5 {
				t.Errorf("%s: %d values make %d objects", o.Kind, len(w.values), len(list))
			}
			hasChecksum := regexp.MustCompile(`name: \S+-config-[0-9a-f]{10}`).MatchString
			if o.Kind == "Application" && hasChecksum(files["starling/templates/podconfig.yaml"]) {
				t.Error("the name of a ConfigMap has a checksum, so each change would leave one behind")
			}
		}
	}
	if rendered != 2 {
		t.Errorf("%d examples, want one for Argo CD and one for Flux", rendered)
	}
}

// Other charts of the same release decide the form of a global value.
func TestGlobalPullSecretsCanBeBlankOrAString(t *testing.T) {
	for value, want := range map[string]int{"null": 0, "''": 0, "a": 1, "'a, b'": 2} {
		files, _ := newWorld(t, "global: {imagePullSecrets: "+value+"}").mustRender(t)
		for name, p := range podsOf(objects(t, files)) {
			if got := p.Spec.ImagePullSecrets; len(got) != want {
				t.Errorf("%s: %s has the pull secrets %v, want %d", value, name, got, want)
			}
		}
	}
}
