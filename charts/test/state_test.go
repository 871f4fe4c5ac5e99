package charttest

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/starlingmesh/starling/cmd/starling/inject"
)

// mountOnly mounts the volume for the state, which only a StatefulSet has as a claim.
const mountOnly = "sidecar: {volumeMounts: [{name: starling-state, mountPath: /var/lib/starling}]}"

func TestTheRecipeForAStatefulSetLeavesDeploymentsValid(t *testing.T) {
	page, err := os.ReadFile("../../docs/how-to/share-entries.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile("```yaml\n(starling:[^`]*starling-state[^`]*)```").FindSubmatch(page)
	for _, w := range []world{newExample(t, string(recipe[1])), newWorld(t, mountOnly)} {
		files, _ := w.mustRender(t)
		for name, p := range podsOf(objects(t, files)) {
			checkMounts(t, name, p)
		}
	}
}

func TestInjectAddsAVolumeForTheStateOnlyToPodsWithoutOne(t *testing.T) {
	files, _ := newWorld(t, mountOnly).mustRender(t)
	definition, err := inject.Parse([]byte(one[*corev1.ConfigMap](t, objects(t, files)).Data["pod.yaml"]))
	if err != nil {
		t.Fatal(err)
	}
	const own = "      volumes: [{name: starling-state, persistentVolumeClaim: {claimName: own}}]\n"
	set := strings.Replace(plainDeployment, "Deployment", "StatefulSet", 1) +
		"  volumeClaimTemplates: [{metadata: {name: starling-state}}]\n"
	for manifest, want := range map[string]string{plainDeployment: "emptyDir", plainDeployment + own: "claim", set: ""} {
		for range 2 { // the second time, the pod has a sidecar
			var out bytes.Buffer
			if _, err := definition.Inject(strings.NewReader(manifest), &out, nil); err != nil {
				t.Fatal(err)
			}
			manifest = out.String()
		}
		var volumes []corev1.Volume
		switch o := objects(t, map[string]string{"injected": manifest})[0].(type) {
		case *appsv1.Deployment:
			volumes = o.Spec.Template.Spec.Volumes
		case *appsv1.StatefulSet:
			volumes = o.Spec.Template.Spec.Volumes
		}
		got := ""
		for _, v := range slices.DeleteFunc(volumes, func(v corev1.Volume) bool { return v.Name != "starling-state" }) {
			got += map[bool]string{true: "emptyDir", false: "claim"}[v.EmptyDir != nil]
		}
		wantEqual(t, "volume", got, want)
	}
}
