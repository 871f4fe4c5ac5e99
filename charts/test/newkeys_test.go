package charttest

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// releasesFrom070 returns the commits in the table of the changelog, by version.
func releasesFrom070(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	commits := map[string]string{}
	for _, row := range regexp.MustCompile("\n\\| ([\\d.]+) \\| `(\\w+)`").FindAllStringSubmatch(string(text), -1) {
		commits[row[1]] = row[2]
		if row[1] == "0.7.0" { // the newest release is the first row
			return commits
		}
	}
	t.Fatal("the changelog lacks the release 0.7.0")
	return nil
}

// keySchema is the part of a JSON schema that names keys.
type keySchema struct {
	Properties          map[string]*keySchema
	Items, Then         *keySchema
	OneOf, AnyOf, AllOf []*keySchema
}

// UnmarshalJSON accepts true and false, which are schemas without keys.
func (s *keySchema) UnmarshalJSON(text []byte) error {
	type plain keySchema
	if text[0] != '{' {
		return nil
	}
	return json.Unmarshal(text, (*plain)(s))
}

// sample returns a value that has each key of the schema and of its alternatives.
func (s *keySchema) sample() any {
	if s.Items != nil {
		return []any{s.Items.sample()}
	}
	keys := object{}
	s.addKeys(keys)
	if len(keys) == 0 {
		return "x"
	}
	return keys
}

func (s *keySchema) addKeys(keys object) {
	if s == nil {
		return
	}
	for key, inner := range s.Properties {
		keys[key] = inner.sample()
	}
	for _, alternatives := range [][]*keySchema{s.OneOf, s.AnyOf, s.AllOf, {s.Then}} {
		for _, other := range alternatives {
			other.addKeys(keys)
		}
	}
}

// sharedKeys sets each key of the configuration that a chart knows. It returns the paths of the keys in the files that
// running pods read, each with such a file.
func sharedKeys(t *testing.T, w world) map[string]string {
	t.Helper()
	var schema keySchema
	if err := json.Unmarshal(w.chart.Schema, &schema); err != nil {
		t.Fatal(err)
	}
	w.values["config"] = schema.Properties["config"].sample()
	w.chart.Schema = nil
	live := configMaps{}
	live.add(t, w)
	paths := map[string]string{}
	for _, file := range []string{"config.yaml", "latest.yaml", "newest.yaml"} {
		var content any
		if err := yaml.Unmarshal([]byte(live["cart-starling"].Data[file]), &content); err != nil {
			t.Fatal(err)
		}
		eachPath("", content, func(path string) { paths[path] = file })
	}
	return paths
}

func eachPath(path string, value any, visit func(string)) {
	visit(path)
	switch value := value.(type) {
	case object:
		for key, inner := range value {
			eachPath(path+"."+key, inner, visit)
		}
	case []any:
		for _, item := range value {
			eachPath(path, item, visit)
		}
	}
}

// A sidecar refuses a file or a route with a key that it does not know.
func TestRunningPodsGetNoKeyThatTheirReleaseDoesNotKnow(t *testing.T) {
	const values = "{gateway: {enabled: true, defaultMethod: a, trustedNetworks: [10.0.0.0/8], tlsSecret: tls}, " +
		"security: {deny: [a], allowedNetworks: [10.0.0.0/8]}}"
	given := sharedKeys(t, byTemplate(newWorld(t, values)))
	for _, path := range []string{".forward.repeat", ".tuning.peers", ".discovery.sources.max_refresh"} {
		if given[path] == "" {
			t.Errorf("the test does not set %s", path)
		}
	}
	for version, commit := range releasesFrom070(t) {
		known := sharedKeys(t, earlierWorld(t, commit, version, values))
		for path, file := range given {
			if known[path] == "" {
				t.Errorf("pods of %s read %s in %s; omit it in starling.runningConfig", version, path, file)
			}
		}
	}
}

func TestOnlyNewPodsGetASubnetInAdvertise(t *testing.T) {
	const subnet = "10.0.0.0/8"
	live := configMaps{}
	pod := live.applyAndPrune(t, "{config: {advertise: "+subnet+"}}")
	wantEqual(t, "advertise of a new pod", live.restart(t, pod).Advertise, subnet)
	wantEqual(t, "current", live["cart-starling"].Annotations["starlingmesh.github.io/current"], "false")
	for name, m := range live {
		for file, text := range m.Data {
			if file != "pod.yaml" && strings.Contains(text, subnet) {
				t.Errorf("%s of %s has the subnet", file, name)
			}
		}
	}
	pod = live.applyAndPrune(t, "{config: {advertise: "+subnet+"}, sidecar: {keepConfig: false}}")
	wantEqual(t, "advertise without keepConfig", live.restart(t, sharing(pod)).Advertise, subnet)
}

// Other kinds of sources have always had this key, so its path alone does not show that it is new.
func TestOnlyNewPodsGetACompleteStaticList(t *testing.T) {
	const sources = "[{kind: static, contacts: ['a:1'], complete: true}, {kind: file, path: /a, complete: false}]"
	live := configMaps{}
	live.applyAndPrune(t, "{config: {discovery: {sources: "+sources+"}}}")
	files := live["cart-starling"].Data
	wantEqual(t, "new pods have the key", strings.Contains(files["pod.yaml"], "complete: true"), true)
	wantEqual(t, "a file keeps its key", strings.Contains(files["config.yaml"], "complete: false"), true)
	for name, m := range live {
		for file, text := range m.Data {
			if file != "pod.yaml" && strings.Contains(text, "complete: true") {
				t.Errorf("%s of %s has the key", file, name)
			}
		}
	}
}

func TestOnlyNewPodsGetDirectMax(t *testing.T) {
	live := configMaps{}
	live.applyAndPrune(t, "{config: {tuning: {direct_max: 0, peers: 6}}}")
	files := live["cart-starling"].Data
	wantEqual(t, "new pods have the key", strings.Contains(files["pod.yaml"], "direct_max: 0"), true)
	wantEqual(t, "running pods have the key", strings.Contains(files["config.yaml"], "direct_max"), false)
	wantEqual(t, "running pods keep its section", strings.Contains(files["config.yaml"], "peers: 6"), true)
}

func TestPruningKeepsTheConfigMapOfPodsWithTheTagDev(t *testing.T) {
	live := configMaps{}
	pod := live.add(t, earlierWorld(t, commit040, "dev", "{}"))
	live.applyAndPrune(t, "{}")
	live.restart(t, pod) // it fails if a ConfigMap is missing
}

func TestTheNotesNameEachKeyThatOnlyNewPodsGet(t *testing.T) {
	for key, config := range map[string]string{
		"config.advertise":            "{advertise: 10.0.0.0/8}",
		"config.tuning.direct_max":    "{tuning: {direct_max: 0}}",
		"complete in a static source": "{discovery: {sources: [{kind: static, contacts: ['a:1'], complete: true}]}}",
	} {
		_, notes := newWorld(t, "{security: {existingSecret: key}, config: "+config+"}").mustRender(t)
		wantEqual(t, "the notes name "+key, strings.Contains(notes, key), true)
	}
}
