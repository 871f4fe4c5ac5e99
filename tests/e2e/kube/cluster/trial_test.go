package cluster

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// A user tries the sidecar in a Deployment that Helm manages, removes it, and then adopts the templates.
func TestATrialCanBeUndoneBeforeTheTemplatesAreUsed(t *testing.T) {
	w := newWorld(t)
	plain := t.TempDir()
	w.must("write the user's chart", os.CopyFS(plain, fstest.MapFS{
		"Chart.yaml":          {Data: []byte("{apiVersion: v2, name: shop, version: 0.0.1}")},
		"templates/shop.yaml": {Data: []byte(deployment("shop", 1, "", ""))},
	}))
	w.installChart("shop", plain)
	w.install("starling", "demo.enabled=false")
	wantNoSidecar := func(after string) {
		t.Helper()
		template := w.kubectl("get", "deployment/shop", "-o", "jsonpath={.spec.template}")
		if strings.Contains(template, "starling-socket") || strings.Contains(template, "starlingmesh") {
			t.Fatalf("want no trace of the sidecar after %s, got %s", after, template)
		}
	}

	const inject = "kubectl starling inject deployment/shop --wait 3m"
	out := w.wantOutput(inject, "kubectl rollout undo")
	w.wantOutput("kubectl get deployment/shop -o jsonpath='{.metadata.managedFields[*].manager}'", "kubectl-starling")
	w.wantOutput(regexp.MustCompile("kubectl rollout undo[^`]*").FindString(out))
	wantNoSidecar("the undo")

	// After another rollout, the previous revision has the sidecar too.
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	w.wantOutput(inject)
	w.kubectl("rollout", "restart", "deployment/shop")
	w.kubectl("rollout", "status", "deployment/shop", "--timeout="+patience.String())
	w.helm("upgrade", "shop", plain, "--force-replace", "--server-side=false", "--wait")
	wantNoSidecar("a forced upgrade")

	w.helm("uninstall", "starling")
	w.installChart("shop", w.shop(), "replicas=1")
	w.wantOutput("kubectl starling multicall starling.ping --release shop --expect 1")
}
