package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

const purgeValues = `
demo: {enabled: false}
gateway: {enabled: true, defaultMethod: cache.purge, trustedNetworks: [127.0.0.1]}
forward:
  - {method: cache.clear, url: "http://127.0.0.1:8080/cache/clear"}
  - {method: cache.purge, url: "http://127.0.0.1:8080/", verbs: [PURGE], subpaths: true, pass_headers: ["*"],
     require: serving, recover: cache.clear, repeat: true}
`

// keepPurging sends purges from a pod until the test ends. Each must get the replies of a number of pods.
func (w *world) keepPurging(from string, replies int) {
	w.t.Helper()
	pid := w.sidecarPID(from)
	var running sync.WaitGroup
	w.t.Cleanup(running.Wait)
	running.Go(func() {
		sent := 0
		for pace := time.Tick(200 * time.Millisecond); w.t.Context().Err() == nil; <-pace {
			sent++
			out, err := exec.CommandContext(context.WithoutCancel(w.t.Context()), "nsenter", "-t", pid, "-n",
				"curl", "-s", "-m", "60", "--noproxy", "*", "-H", "Accept: text/plain", "-w", "status %{http_code}",
				"-X", "PURGE", fmt.Sprint("http://127.0.0.1:7829/", sent)).CombinedOutput()
			text := string(out)
			if err != nil || !strings.HasSuffix(text, "status 200") || strings.Count(text, "  replied ") < replies {
				w.t.Errorf("purge %d: %v:\n%s", sent, err, text)
			}
		}
		w.t.Logf("%d purges", sent)
	})
}

func TestAnUpgradeAndItsRollbackFailNoCall(t *testing.T) {
	w := newWorld(t)
	w.wantOutput("helm install starling " + w.previousChart() + " --values - <<'EOF'" + purgeValues + "EOF")
	const web = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: %[1]s}\nspec:\n  replicas: %[2]d\n" +
		"  selector: {matchLabels: {app: %[1]s}}\n  template:\n    metadata: {labels: {app: %[1]s}}\n    spec:\n%[3]s"
	w.apply(fmt.Sprintf(web, "cart", 3, podSpec("web")))
	w.apply(fmt.Sprintf(web, "cms", 1, podSpec("web")))
	w.wantOutput("kubectl starling inject deployment/cart deployment/cms --wait 3m")
	purger := w.pods("app=cms")[0].Name // it keeps the previous release
	w.awaitMembers("the pods are one cluster", append(names(w.pods("app=cart")), purger))
	w.keepPurging(purger, 3)

	const show = " -c starling -- /starling config show /etc/starling/config.yaml"
	awaitFiles := func(denied string, isDenied bool) {
		w.await("the running pods read the files of the release", func() error {
			for _, pod := range names(w.pods("starlingmesh.github.io/cluster")) {
				out, err := w.shell("kubectl exec "+pod+show, "")
				if err != nil || strings.Contains(out, denied) != isDenied {
					return fmt.Errorf("%s has:\n%s", pod, out)
				}
			}
			return nil
		})
	}
	subnet := strings.Split(w.pods("app=cms")[0].Status.PodIP, ".")[0] + ".0.0.0/8"
	w.helm("upgrade", "starling", chart(t), "--reset-then-reuse-values", "--set",
		"config.recover.drop=clear,config.repeat={drop},security.deny={retired},config.advertise="+subnet)
	awaitFiles("retired", true)
	w.wantOutput("kubectl starling check || true", "old image")
	w.wantOutput("kubectl starling inject deployment/cart --wait 3m")
	w.wantOutput("kubectl exec "+w.pods("app=cart")[0].Name+show, subnet, "\nrepeat:")

	w.helm("rollback", "starling")
	awaitFiles("retired", false)
	w.wantOutput("kubectl rollout undo deployment/cart && kubectl rollout status deployment/cart --timeout 3m")
	w.awaitMembers("the pods of the previous release are one cluster again", append(names(w.pods("app=cart")), purger))
}
