package charttest

import (
	"bytes"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/node/config"
)

// previousCommit is the previous release, 0.17.0.
const previousCommit = "41ea96ec"

// previousWorld is newWorld with the chart of the previous release.
func previousWorld(t *testing.T, values string) world {
	t.Helper()
	git := exec.CommandContext(t.Context(), "git", "archive", "--format=tar.gz", "--prefix=starling/",
		previousCommit+":charts/starling")
	git.Dir = "../.."
	archive, err := git.Output()
	if err != nil {
		t.Fatalf("read the chart of %s from the git history: %v", previousCommit, err)
	}
	w := newWorld(t, values)
	if w.chart, err = loader.LoadArchive(bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	return w
}

// reusing replaces the chart's defaults with all values of an installed release, as --reuse-values does.
func (w world) reusing(t *testing.T, installed world) world {
	t.Helper()
	var err error
	if w.chart.Values, err = util.CoalesceValues(installed.chart, installed.values); err != nil {
		t.Fatal(err)
	}
	return w
}

func TestPodsOfBothReleasesStartAfterAnUpgradeAndARollback(t *testing.T) {
	// The annotation of a pod omits the routes and trusted_networks, so pods need the ConfigMap for them.
	const values = `
gateway: {enabled: true, trustedNetworks: [10.0.0.0/8]}
forward: [{method: a, url: "http://localhost/", timeout: 7s}]
`
	const denying = "security: {deny: [bad]}"
	for _, way := range []string{"with values", "with reused values", "by template"} {
		t.Run(way, func(t *testing.T) {
			installed, next := previousWorld(t, values), newWorld(t, values+denying)
			live := configMaps{}
			old := live.upgradeTo(t, installed)
			revision, first := maps.Clone(live), live.restart(t, old)
			wantStarts := func(pod *corev1.Pod, denied ...string) {
				t.Helper()
				got := live.restart(t, pod)
				if keys := config.NeedRestart(first, got); len(keys) > 0 || !slices.Equal(got.Security.Deny, denied) {
					t.Errorf("%v have changed, and deny is %v, want %v", keys, got.Security.Deny, denied)
				}
				wantEqual(t, "timeout of the route", got.Forward[0].Timeout, first.Forward[0].Timeout)
				wantEqual(t, "trusted networks", len(got.Gateway.TrustedNetworks), 1)
			}

			var fresh *corev1.Pod
			switch way {
			case "with values":
				fresh = live.upgradeTo(t, next)
			case "with reused values":
				fresh = live.upgradeTo(t, newWorld(t, denying).reusing(t, installed))
			default:
				fresh = live.applyAndPrune(t, values+denying)
			}
			bare := old.DeepCopy()
			bare.Annotations = nil
			pods := []*corev1.Pod{old, sharing(old), bare, fresh, sharing(fresh)}
			for _, pod := range pods {
				wantStarts(pod, "bad")
			}

			live = revision
			for _, pod := range pods {
				wantStarts(pod)
			}
		})
	}
}

func TestTheServiceOfTheGatewayKeepsThePodsOfThePreviousRelease(t *testing.T) {
	const values = "gateway: {enabled: true}"
	for _, version := range []string{"v1.29.0", "v1.32.0", "v1.33.0"} {
		previous, next := byTemplate(previousWorld(t, values)), byTemplate(newWorld(t, values))
		previous.kube, next.kube = version, version
		pod := configMaps{}.add(t, previous)
		files, _ := next.mustRender(t)
		list := objects(t, files)
		service := list[slices.IndexFunc(list, isGatewayService)].(*corev1.Service)
		if !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(pod.Labels)) {
			t.Errorf("%s: %v does not select a pod with %v", version, service.Spec.Selector, pod.Labels)
		}
	}
}

// An upgrade freezes config.yaml in the ConfigMap, so that file cannot select the defaults for pods.
func TestPodsOpenTheSocketToAllContainersAndSaveNothingAfterAnUpgrade(t *testing.T) {
	const values = "gateway: {enabled: true}"
	live := configMaps{}
	old := live.upgradeTo(t, previousWorld(t, values))
	fresh := live.upgradeTo(t, newWorld(t, values))
	injected := func(definition inject.Pod) *corev1.Pod {
		var out bytes.Buffer
		if _, err := definition.Inject(strings.NewReader(plainDeployment), &out, nil); err != nil {
			t.Fatal(err)
		}
		template := one[*appsv1.Deployment](t, objects(t, map[string]string{"injected": out.String()})).Spec.Template
		return &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	}
	ofRelease, err := inject.Parse([]byte(live["cart-starling"].Data["pod.yaml"]))
	if err != nil {
		t.Fatal(err)
	}
	for name, pod := range map[string]*corev1.Pod{
		"of the chart":                   fresh,
		"injected with --pod":            injected(ofRelease),
		"with the frozen configuration":  sharing(injected(ofRelease)),
		"old, with only its image newer": old,
	} {
		c := live.restart(t, pod)
		folder, _ := c.EntriesFolder()
		wantEqual(t, "mode of a pod "+name, c.API.SocketMode(), "0666")
		wantEqual(t, "folder of a pod "+name, folder, "")
	}
}
