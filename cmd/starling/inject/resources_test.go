package inject

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	yaml "gopkg.in/yaml.v3"
)

func TestThePodStaysValidAndKeepsItsClass(t *testing.T) {
	const (
		guaranteed = "resources: {limits: {cpu: 2, memory: 1Gi}, requests: {cpu: 2000m}}"
		usual      = "30m/ 64Mi/128Mi"
	)
	for _, c := range []struct{ annotations, container, spec, want, note string }{
		{want: usual},
		{container: guaranteed, want: "250m/250m 128Mi/128Mi", note: "Guaranteed"},
		{container: guaranteed, spec: "initContainers: [{name: b}]", want: usual},
		{container: "resources: {limits: {cpu: 2, memory: 1Gi}, requests: {cpu: 1}}", want: usual},
		{annotations: "cpu-limit: 100m, memory-request: 1Gi", container: guaranteed, want: "100m/100m 1Gi/1Gi", note: "1Gi"},
		{annotations: "memory-request: 256Mi", want: "30m/ 256Mi/256Mi"},
		{annotations: "memory-limit: 48Mi, cpu-limit: 20m", want: "20m/20m 48Mi/48Mi"},
		{annotations: "cpu-request: '2', cpu-limit: '1'", want: "2/2 64Mi/128Mi"},
		{annotations: "memory-limit: 256MB", want: usual, note: `"256MB" is not a quantity`},
		{annotations: "memory-limit: 256m", want: usual, note: "at least 16Mi"},
		{annotations: "cpu-request: '-1'", want: usual, note: "cpu-request is ignored"},
		{annotations: "cpu-request: '1e999999999'", want: usual, note: "cpu-request is ignored"},
		{annotations: "memory-limit: 2Gi", spec: "resources: {limits: {memory: 1Gi}}", want: "/ /", note: "spec.resources"},
		{spec: "hostNetwork: true", want: usual, note: "hostNetwork"},
	} {
		annotations := strings.NewReplacer("cpu-", annotationPrefix+"cpu-", "memory-", annotationPrefix+"memory-")
		manifest := fmt.Sprintf("{kind: Pod, metadata: {annotations: {%s}}, spec: {containers: [{name: a, %s}], %s}}",
			annotations.Replace(c.annotations), c.container, c.spec)
		p, err := ForRelease("starling")
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second time, the pod has a sidecar
			var out bytes.Buffer
			changes, err := p.Inject(strings.NewReader(manifest), &out, nil)
			var pod yaml.Node
			if err != nil || yaml.Unmarshal(out.Bytes(), &pod) != nil {
				t.Fatalf("%v\n%s", err, manifest)
			}
			r := find(items(find(pod.Content[0], "spec", "initContainers"))[0], "resources")
			got := fmt.Sprintf("%s/%s %s/%s", word(r, "requests", "cpu"), word(r, "limits", "cpu"),
				word(r, "requests", "memory"), word(r, "limits", "memory"))
			notes := strings.Join(changes[0].Notes, "\n")
			if got != c.want || !strings.Contains(notes, c.note) || (c.note == "") != (notes == "") {
				t.Errorf("%+v: got %q with the notes %q", c, got, notes)
			}
			manifest = out.String()
		}
	}
}

func TestHostNetworkGetsANoteUnlessThePodCanResolveServices(t *testing.T) {
	p, err := ForRelease("starling")
	if err != nil {
		t.Fatal(err)
	}
	for spec, want := range map[string]bool{
		"hostNetwork: true":                                     true,
		"hostNetwork: true, dnsPolicy: ClusterFirst":            true,
		"hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet": false,
		"hostNetwork: false":                                    false,
	} {
		var out bytes.Buffer
		manifest := "{kind: Pod, metadata: {name: a}, spec: {containers: [{name: a}], " + spec + "}}"
		changes, err := p.Inject(strings.NewReader(manifest), &out, nil)
		if err != nil {
			t.Fatal(err)
		}
		notes := strings.Join(changes[0].Notes, "\n")
		if strings.Contains(notes, "dnsPolicy: ClusterFirstWithHostNet") != want {
			t.Errorf("%s: the notes are %q", spec, notes)
		}
		if strings.Count(out.String(), "dnsPolicy") != strings.Count(spec, "dnsPolicy") {
			t.Errorf("%s: the policy was set:\n%s", spec, &out)
		}
	}
}
