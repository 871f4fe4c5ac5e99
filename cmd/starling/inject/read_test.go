package inject

import (
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/userfile/userfiletest"
)

const smallPod = "kind: Pod\nspec:\n  containers:\n    - name: a\n"

func injectError(in string) error {
	p, err := ForRelease("starling")
	if err == nil {
		_, err = p.Inject(strings.NewReader(in), io.Discard, nil)
	}
	return err
}

func TestEveryWayToSaveManifestsGivesTheSameResult(t *testing.T) {
	const text = smallPod + "---\n" + smallPod + "---\n"
	want, _ := injected(t, text)
	for way, save := range userfiletest.Ways {
		if got, _ := injected(t, string(save(text))); strings.NewReplacer("\r\n", "\n", "\ufeff", "").Replace(got) != want {
			t.Errorf("%s: %s", way, got)
		}
	}
}

func TestMergeKeysAreFollowedUpToALimit(t *testing.T) {
	pod := func(levels, width int) string {
		text := "kind: Pod\nm0: &m0 {os: {name: windows}}\n"
		for i := range levels {
			text += fmt.Sprintf("m%d: &m%[1]d {<<: [%s]}\n", i+1, strings.Repeat(fmt.Sprintf("*m%d, ", i), width))
		}
		return text + fmt.Sprintf("spec: {<<: *m%d, containers: [{name: a}]}\n", levels)
	}
	if _, changes := injected(t, pod(30, 1)); len(changes[0].Containers) > 0 {
		t.Error("a key below 30 merge keys was not found")
	}
	if err := injectError(pod(12, 9)); !strings.Contains(fmt.Sprint(err), "aliases and merge keys stand for more than") {
		t.Errorf("got %v", err)
	}
}

func TestErrorsHaveTheLineInTheFile(t *testing.T) {
	for text, want := range map[string]string{
		"spec:\n\ta: b\n":                               "line 8: found character",
		"spec: {containers: [a]}":                       "line 7: a container must be a map",
		"spec: {containers: [name: a]}":                 "line 7: this map in a list has no braces",
		"spec: {containers: [{name: a, env: {A: b}}]}":  "line 7: env must be a list",
		"spec: {containers: [{name: a}]}\nmetadata: []": "line 8: metadata must be a map",
		smallPod[len("kind: Pod\n"):] + smallPod:        "line 7: the key spec is set again",
	} {
		if err := injectError(smallPod + "---\nkind: Pod\n" + text); !strings.HasPrefix(fmt.Sprint(err), "document 2: "+want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzInjectNeverPanics(f *testing.F) {
	f.Add(smallPod)
	f.Add("kind: Pod\nx: &a {name: a, env: []}\nspec: {containers: [{<<: *a}, *a]}\n")
	f.Add("kind: Pod\n0: &a {0000, 000,env: []}\nspec: {containers: [{<<: *a},&0]}")
	f.Add("kind: Pod\nspec: {containers: [{name: 'a', env: [name: \"b\"]}], volumes: ~}")
	f.Add("kind: Pod\nmetadata: !!map\n  ? labels\nspec:\n  containers: &a\n  - args: |+\n      a\n")
	f.Fuzz(func(_ *testing.T, text string) { _ = injectError(text) })
}

func TestAnAnchorChangesNothingButItself(t *testing.T) {
	for _, text := range []string{
		"spec: {containers: [{name: a, env: &x}]}",
		"spec: {containers: [{name: a, args: &x}]}",
		"spec: {containers: [{args: &x, name: a}], volumes: &y}",
		"spec:\n  containers:\n    - name: a\n      args: &x\n  hostname: b\n",
		"spec:\n  containers:\n    - name: a\n      env: &x\n  volumes: &y\n  hostname: b\n",
		"spec:\n  containers:\n    - name: a\n      env: &x # [none]\n        []\n",
	} {
		want, _ := injected(t, "kind: Pod\n"+strings.NewReplacer("&x", "", "&y", "").Replace(text))
		got, _ := injected(t, "kind: Pod\n"+text)
		if !reflect.DeepEqual(values(t, got), values(t, want)) {
			t.Errorf("%q becomes\n%s", text, got)
		}
	}
}
