package inject

import (
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/cmd/starling/inject/injecttest"
	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

// injected returns the result for manifests with the default pod definition.
func injected(t *testing.T, manifests string, only ...string) (string, []Change) {
	t.Helper()
	p, err := ForRelease("starling")
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	changes, err := p.Inject(strings.NewReader(manifests), &out, only)
	if err != nil {
		t.Fatalf("%v\n%s", err, manifests)
	}
	return out.String(), changes
}

// injectedAtRandom returns the result for manifests with random options.
func injectedAtRandom(t *testing.T, random *rand.Rand, manifests string) string {
	t.Helper()
	definition := defaultPod
	for _, option := range [][2]string{
		{"  initContainers:", "  containers:"}, {nameToken, "other"}, {"ghcr.io", "mirror.example"},
		{"starling-token", "starling-tls"}, {"  lifecycle:\n    preStop:\n      sleep: {seconds: 2}\n", ""},
		{"\nspec:", "\n  annotations: {" + annotationPrefix + "config: a, " + annotationPrefix + "definition: b}\nspec:"},
	} {
		if random.IntN(2) == 0 {
			definition = strings.ReplaceAll(definition, option[0], option[1])
		}
	}
	p, err := Parse([]byte(definition))
	if err != nil {
		t.Fatal(err)
	}
	only := [][]string{nil, {"cart-0", "cart-1", "cart-2", "other"}}[random.IntN(2)]
	var out strings.Builder
	if _, err := p.Inject(strings.NewReader(manifests), &out, only); err != nil {
		t.Fatalf("%v\n%s", err, manifests)
	}
	return out.String()
}

// values returns the documents of a stream.
func values(t *testing.T, text string) []any {
	t.Helper()
	var all []any
	for _, doc := range split(strings.TrimPrefix(text, "\ufeff")) {
		if isJSON(doc) {
			doc = strings.ReplaceAll(doc, "\t", " ")
		}
		var v any
		if err := yaml.Unmarshal([]byte(doc), &v); err != nil && !errors.Is(err, io.EOF) {
			t.Fatalf("%v\n%s", err, text)
		}
		all = append(all, v)
	}
	return all
}

// without returns a value without what the sidecar adds, and without empty values.
func without(v any) any {
	switch v := v.(type) {
	case map[string]any:
		m := map[string]any{}
		for key, value := range v {
			if value = without(value); value != nil && !strings.HasPrefix(key, "starlingmesh.github.io/") {
				m[key] = value
			}
		}
		name, _ := m["name"].(string)
		if sleep, ok := m["sleep"].(map[string]any); ok && sleep["seconds"] == 2 || name == "starling" || strings.HasPrefix(name, "starling-") || name == "STARLING_SOCKET" || len(m) == 0 {
			return nil
		}
		return m
	case []any:
		var l []any
		for _, item := range v {
			if item = without(item); item != nil {
				l = append(l, item)
			}
		}
		if len(l) == 0 {
			return nil
		}
		return l
	default:
		return v
	}
}

// TestOnlyTheSidecarIsAdded checks 500 manifests that are written in many ways: what they mean does not change otherwise, comments
// stay in their order, and a second time changes nothing.
func TestOnlyTheSidecarIsAdded(t *testing.T) {
	comment := regexp.MustCompile(`# comment \d+`)
	manifests := uint64(500)
	if testing.Short() {
		manifests = 50
	}
	for seed := range manifests {
		before := injecttest.Manifests(seed)
		after, changes := injected(t, before)
		was, is := values(t, before), values(t, after)
		for i := range was {
			if !reflect.DeepEqual(without(was[i]), without(is[i])) {
				t.Fatalf("seed %d: document %d means something else\n%s\n=== after\n%s", seed, i, before, after)
			}
		}
		if a, b := comment.FindAllString(before, -1), comment.FindAllString(after, -1); !slices.Equal(a, b) {
			t.Fatalf("seed %d: the comments were %v, are %v\n%s\n=== after\n%s", seed, a, b, before, after)
		}
		if again, _ := injected(t, after); again != after {
			t.Fatalf("seed %d: a second time changes the result\n%s\n=== again\n%s", seed, after, again)
		}
		if count := strings.Count(after, "/livez"); count != len(changes) {
			t.Fatalf("seed %d: %d sidecars for %d pods\n%s", seed, count, len(changes), after)
		}

		if seed >= manifests/5 { // the rest takes twice as long
			continue
		}
		random := rand.New(rand.NewPCG(seed, 1))
		for range 2 {
			last := after
			after = injectedAtRandom(t, random, last)
			isSame := reflect.DeepEqual(without(was), without(values(t, after)))
			// A map in braces is written again, without its comments, if it loses a stale annotation.
			isRewritten := strings.Contains(last, "/definition") && !strings.Contains(after, "/definition")
			hasComments := isRewritten || slices.Equal(comment.FindAllString(last, -1), comment.FindAllString(after, -1))
			hasSockets := strings.Count(after, "STARLING_SOCKET") == strings.Count(last, "STARLING_SOCKET")
			if !isSame || !hasComments || !hasSockets || strings.Count(after, "/livez") != len(changes) {
				t.Fatalf("seed %d: other options must only replace the sidecar\n%s\n=== after\n%s", seed, last, after)
			}
		}
	}
}

// TestTheWorkIsProportionalToTheLength: ten times the text takes about ten times the memory, and not a hundred times. The amount that is
// allocated does not depend on the speed of the machine.
func TestTheWorkIsProportionalToTheLength(t *testing.T) {
	pod := "---\nkind: Pod\nspec:\n  containers:\n    - name: a\n      env:\n" + strings.Repeat("        - {name: A, value: b}\n", 500)
	config := "---\nkind: ConfigMap\ndata:\n  a: |\n" + strings.Repeat("    text\n", 3000)
	allocated := func(n int) uint64 {
		text := strings.Repeat(pod, n) + strings.Repeat(config, n)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		injected(t, text)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if small, large := allocated(1), allocated(10); large > 20*small {
		t.Errorf("3,500 lines took %d bytes, 35,000 took %d", small, large)
	}
}

func TestThePlaceholderOfIstioGetsNoHook(t *testing.T) {
	const pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: b\n    image: "
	for image, want := range map[string]bool{"auto": false, "auto:1": true} {
		if after, _ := injected(t, pod+image+"\n"); strings.Contains(after, "sleep") != want {
			t.Errorf("with the image %s, want a hook: %t, got\n%s", image, want, after)
		}
	}
}

func TestThePodFitsTheVersionOfKubernetes(t *testing.T) {
	for version, want := range map[string]string{
		"1.30": "sleep", "v1.36.7-eks-1": "sleep", "1.29": "no sleep", "v1.29.0": "no sleep", "1.28": "sidecar.native=false", "29": "not a version",
	} {
		p, err := ForRelease("starling")
		if err != nil {
			t.Fatal(err)
		}
		if err := p.SetKubeVersion(version); err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", version, err, want)
			}
			continue
		}
		var out strings.Builder
		if _, err := p.Inject(strings.NewReader("kind: Pod\nspec: {containers: [{name: a}]}\n"), &out, nil); err != nil {
			t.Fatal(err)
		}
		if got := map[bool]string{true: "sleep", false: "no sleep"}[strings.Contains(out.String(), "sleep")]; got != want {
			t.Errorf("%s: %s, want %s", version, got, want)
		}
	}
}

func TestTheNameOfAReleaseCannotChangeThePod(t *testing.T) {
	for _, name := range []string{"", "Cart", `a"}`, "a\nb: c"} {
		if _, err := ForRelease(name); err == nil || !strings.Contains(err.Error(), "not the name of a Helm release") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestTheAnnotationsOfAnotherPodDefinitionAreRemoved(t *testing.T) {
	const (
		head       = "apiVersion: v1\nkind: Pod\nspec: {containers: [{name: a}]}\n"
		definition = "metadata:\n  annotations: {@config: new, @config-yaml: new}\n"
	)
	expand := strings.NewReplacer("@", annotationPrefix).Replace
	p, err := Parse([]byte(strings.Replace(defaultPod, "metadata:\n", expand(definition), 1)))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]any{"own": "kept", expand("@config"): "new", expand("@config-yaml"): "new"}
	for _, text := range []string{
		head + "metadata:\n  annotations:\n    @config: old\n    @definition: old\n    # kept\n    own: kept\n",
		head + "metadata:\n  annotations:\n    @definition: |\n      a\n    @config-yaml: old\n    own: kept # kept\n",
		head + "metadata:\n  annotations:\n    own: kept\n    @definition: |\n      a\n      b",
		head + "metadata:\r\n  annotations:\r\n    own: kept\r\n    @definition: 'a\r\n      b'\r\n  name: a\r\n",
		head + "metadata: {annotations: {@definition: old, own: kept, @config: old}}",
		head + "x: &x {@definition: old}\nmetadata:\n  annotations:\n    <<: *x\n    own: kept\n",
		head + "x: &x {@definition: old, own: kept}\nmetadata:\n  annotations: *x\n",
		`{"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "a"}]},
"metadata": {"annotations": {"own": "kept", "@definition": "a\nb\n"}}}`,
	} {
		var out strings.Builder
		if _, err := p.Inject(strings.NewReader(expand(text)), &out, nil); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		got := values(t, out.String())[0].(map[string]any)["metadata"].(map[string]any)["annotations"]
		hasComments := strings.Count(out.String(), "# kept") == strings.Count(text, "# kept")
		if !reflect.DeepEqual(got, want) || !hasComments || isJSON(text) != isJSON(out.String()) {
			t.Errorf("the annotations are %v after\n%s", got, text)
		}
	}
}

func TestEachJSONStringKeepsItsValue(t *testing.T) {
	for _, text := range []string{
		`a\/b`, `\ud83d\ude00`, `\ud83d`, `\u0000\u001b\"\\`, "😀 \u007f \u0085 \u2028 \uffff", strings.Repeat("k", 2000),
	} {
		// Because of the stale annotation, the whole map is written again.
		before := strings.ReplaceAll(`{"kind": "Pod", "metadata": {"annotations": {"@": "@", "`+annotationPrefix+
			`config": "old"}}, "spec": {"terminationGracePeriodSeconds": 0,
			"containers": [{"name": "a", "args": ["@"]}]}}`, "@", text)
		after, _ := injected(t, before)
		var was, is any
		err := errors.Join(json.Unmarshal([]byte(before), &was), json.Unmarshal([]byte(after), &is))
		if err != nil || !reflect.DeepEqual(without(was), without(is)) {
			t.Errorf("%q has changed (%v):\n%s", text, err, after)
		}
	}
}

func TestASecondInjectionNamesTheContainersThatKeepTheSocket(t *testing.T) {
	after, first := injected(t, "kind: Pod\nspec: {containers: [{name: a}, {name: b}]}")
	again, second := injected(t, after, "a")
	if again != after || !strings.Contains(strings.Join(second[0].Notes, ""), "container b keeps the socket") {
		t.Errorf("want no change and a note about b, got %v:\n%s", second, again)
	}
	if !first[0].IsFirst || second[0].IsFirst {
		t.Errorf("only the first injection adds a sidecar, got %v and %v", first, second)
	}
}

func TestABlockOfTextAtTheEndKeepsItsValueWhenSeveralKeysFollow(t *testing.T) {
	p, err := Parse([]byte(strings.Replace(defaultPod, "metadata:\n", "metadata:\n  annotations: {a: a, b: b}\n", 1)))
	if err != nil {
		t.Fatal(err)
	}
	const head = "apiVersion: v1\nkind: Pod\nspec: {containers: [{name: a}]}\nmetadata:\n  annotations:\n    note: "
	for text, want := range map[string]string{
		"|\n      a\n      b": "a\nb", ">\n      a\n      b": "a b", "|-\n      a": "a", "|\n      a\n": "a\n",
	} {
		var out strings.Builder
		if _, err := p.Inject(strings.NewReader(head+text), &out, nil); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		got := values(t, out.String())[0].(map[string]any)["metadata"].(map[string]any)["annotations"]
		if !reflect.DeepEqual(got, map[string]any{"note": want, "a": "a", "b": "b"}) {
			t.Errorf("%q: the annotations are %q", text, got)
		}
	}
}
