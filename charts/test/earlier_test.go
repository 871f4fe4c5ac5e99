package charttest

import (
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

// These tests upgrade from the charts of earlier releases without access to the cluster, as Argo CD does.

const (
	commit030 = "2ef11cbe"
	commit040 = "401a31b0"
	commit050 = "6d0a63bd"
)

// earlierWorld returns the chart of a commit, with the version that `make release` gives to it.
func earlierWorld(t *testing.T, commit, version, values string) world {
	t.Helper()
	git := exec.CommandContext(t.Context(), "git", "archive", "--format=tar.gz", "--prefix=starling/",
		commit+":charts/starling")
	git.Dir = "../.."
	archive, err := git.Output()
	if err != nil {
		t.Fatalf("read the chart of %s from the git history: %v", commit, err)
	}
	w := byTemplate(newWorld(t, values))
	w.chart, err = loader.LoadArchive(strings.NewReader(string(archive)))
	if err != nil {
		t.Fatal(err)
	}
	w.chart.Metadata.AppVersion = version
	return w
}

func TestPruningKeepsTheConfigMapOfPodsOf040(t *testing.T) {
	const rich = "gateway: {enabled: true, trustedNetworks: [10.0.0.0/8]}, config: {tuning: {peers: 7}}, namespaces: [a]"
	for _, c := range []struct{ before, after string }{
		{"{}", "{}"},
		{"{" + rich + "}", "{" + rich + ", image: {tag: 0.5.0}}"},
		{"{image: {tag: pinned}}", "{image: {tag: pinned}, security: {deny: [bad]}}"},
		{"{image: {tag: a}}", "{image: {tag: b}, config: {tuning: {peers: 7}}, sidecar: {earlierConfigMaps: [NAME]}}"},
	} {
		live := configMaps{}
		pod := live.add(t, earlierWorld(t, commit040, "0.4.0", c.before))
		live.applyAndPrune(t, strings.ReplaceAll(c.after, "NAME", configSources(&pod.Spec)[0].ConfigMap.Name))
		got := live.restart(t, pod) // it fails if a ConfigMap is missing
		wantEqual(t, c.after+": denies", len(got.Security.Deny) > 0, strings.Contains(c.after, "deny"))
	}
}

func TestWithoutKeepConfigTheReleaseHasOneConfigMap(t *testing.T) {
	live := configMaps{}
	live.applyAndPrune(t, "{sidecar: {keepConfig: false}}")
	wantEqual(t, "ConfigMaps", sorted(live), []string{"cart-starling"})
}

func TestAnUpgradeAddsOnlyTheConfigMapsThatTheValuesName(t *testing.T) {
	live := configMaps{}
	live.upgrade(t, "{}")
	installed := sorted(live)
	live.upgrade(t, "{security: {deny: [bad]}}")
	for name, m := range live {
		wantEqual(t, name+" is updated", strings.Contains(m.Data["config.yaml"], "bad"), true)
	}
	live.upgrade(t, "{config: {tuning: {peers: 7}}, sidecar: {earlierConfigMaps: [cart-starling-config-ffffffffff]}}")
	wantEqual(t, "ConfigMaps", sorted(live), append(installed, "cart-starling-config-ffffffffff"))
}

// routeKeys returns the keys of a route in the schema of a chart.
func routeKeys(t *testing.T, w world) []string {
	t.Helper()
	var schema struct {
		Properties struct {
			Forward struct {
				Items struct{ Properties object }
			}
		}
	}
	if err := yaml.Unmarshal(w.chart.Schema, &schema); err != nil {
		t.Fatal(err)
	}
	return sorted(schema.Properties.Forward.Items.Properties)
}

// A sidecar of 0.3.0 does not start with a key that it does not know, and one of 0.4.0 drops the route.
func TestEachGenerationOfPodsGetsTheKeysThatItKnows(t *testing.T) {
	w := byTemplate(newWorld(t, "gateway: {enabled: true, defaultMethod: a, trustedNetworks: [10.0.0.0/8]}"))
	route := object{"future": "x"}
	for _, key := range routeKeys(t, w) {
		route[key] = "x"
	}
	w.values["forward"], w.chart.Schema = []any{maps.Clone(route)}, nil
	live := configMaps{}
	live.add(t, w)
	for file, want := range map[string][]string{
		"config.yaml": routeKeys(t, earlierWorld(t, commit030, "0.3.0", "{}")),
		"latest.yaml": routeKeys(t, earlierWorld(t, commit040, "0.4.0", "{}")),
		"newest.yaml": sorted(route),
	} {
		var got struct {
			Forward []object
			Gateway object
		}
		if err := yaml.Unmarshal([]byte(live["cart-starling"].Data[file]), &got); err != nil {
			t.Fatal(err)
		}
		wantEqual(t, "keys of a route in "+file, sorted(got.Forward[0]), want)
		for _, key := range []string{"default_method", "trusted_networks"} {
			wantEqual(t, key+" in "+file, got.Gateway[key] != nil, file != "config.yaml")
		}
	}
}

func TestTheServiceOfTheGatewayKeepsThePodsOfEarlierReleases(t *testing.T) {
	const values = "gateway: {enabled: true}"
	for _, kube := range []string{"v1.29.0", "v1.32.0", "v1.34.0"} {
		w := byTemplate(newWorld(t, values))
		w.kube = kube
		files, _ := w.mustRender(t)
		list := objects(t, files)
		service := list[slices.IndexFunc(list, isGatewayService)].(*corev1.Service)
		for _, commit := range []string{commit030, commit040} {
			earlier := earlierWorld(t, commit, "dev", values)
			earlier.kube = kube
			pod := configMaps{}.add(t, earlier)
			if !labels.SelectorFromSet(service.Spec.Selector).Matches(labels.Set(pod.Labels)) {
				t.Errorf("%s: %v does not select the pods of %s", kube, service.Spec.Selector, commit)
			}
		}
	}
}

func TestAServiceKeepsItsPrefixedNameAlsoWithoutAccessToTheCluster(t *testing.T) {
	files, _ := byTemplate(newWorld(t, "{fullnameOverride: 3d, gateway: {enabled: true}}")).mustRender(t)
	var names []string
	for _, s := range all[*corev1.Service](objects(t, files)) {
		names = append(names, s.Name)
	}
	wantEqual(t, "Services", names, []string{"3d-gateway", "starling-3d-gateway", "3d", "starling-3d"})
}
