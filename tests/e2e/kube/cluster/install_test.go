package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/tests/e2e/kube/nodes"
)

const demo = "app.kubernetes.io/component=demo"

func TestAnInstallationWithDefaultsWorks(t *testing.T) {
	w := newWorld(t)
	t.Log(w.install("birds"))
	pods := names(w.pods(demo))
	if len(pods) != 5 {
		t.Fatalf("the pods are %v, want five", pods)
	}
	w.awaitMembers("five members at each of five", pods)
	w.figures(demo)
	t.Log(w.helm("test", "birds"))
	// This is the exact command from the notes of the chart.
	out := w.kubectl("exec", "deploy/birds-starling-demo", "-c", "starling", "--", "/starling", "multicall", "demo.echo", "hello")
	t.Logf("\n%s", out)
	verdicts := table(out, "NODE", "VERDICT")
	if verdicts["birds-starling-test"] == "left" { // it has an excused result while Kubernetes lists it
		delete(verdicts, "birds-starling-test")
	}
	w.must("five replies", wantAll(verdicts, "replied", pods))

	chart := chart(t)
	w.helm("upgrade", "birds", chart, "--dry-run=server")
	w.wantHelmError("use --dry-run=server", "upgrade", "birds", chart, "--dry-run")
	w.kubectl("delete", "secret", "birds-starling-key")
	w.wantHelmError("with the pre-shared key is missing", "upgrade", "birds", chart)

	t.Run("added to an installed release", addToAnInstalledRelease)
}

func addToAnInstalledRelease(t *testing.T) {
	w := newWorld(t)
	before := t.TempDir()
	definition := []byte("{apiVersion: v2, name: shop, version: 0.9.0}")
	w.must("write a chart without Starling", os.WriteFile(filepath.Join(before, "Chart.yaml"), definition, 0o600))
	w.installChart("shop", before)

	shop := w.shop()
	w.installChart("shop", shop, "replicas=2")
	pods := names(w.pods("app=shop"))
	if len(pods) != 2 {
		t.Fatalf("the pods are %v, want two", pods)
	}
	w.awaitMembers("both have the new key", pods)

	configMaps := w.kubectl("get", "configmaps", "-o", "name")
	w.helm("upgrade", "shop", shop, "--set", "replicas=0,starling.config.log.level=debug")
	if got := w.kubectl("get", "configmaps", "-o", "name"); got != configMaps {
		t.Errorf("the ConfigMaps were\n%sand after a change of the configuration they are\n%s", configMaps, got)
	}
	w.kubectl("delete", "secret", "shop-starling-key")
	w.wantHelmError("with the pre-shared key is missing", "upgrade", "shop", shop)
}

// wantHelmError reports an error unless Helm fails with an error that contains want.
func (w *world) wantHelmError(want string, args ...string) {
	w.t.Helper()
	out, err := it.Helm(w.t.Context(), append(args, "-n", w.ns)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		w.t.Errorf("helm %s: %v, want an error with %q\n%s", strings.Join(args, " "), err, want, out)
	}
}

// kind and k3d load the same file. The test does not use them, because their node images cannot be downloaded on this machine.
func TestTheImageIsLoadedAsTheReadmeSays(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(chart(t), "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	if words := "sudo " + strings.Join(nodes.ImportWords(), " ") + " bin/starling.tar"; !strings.Contains(string(readme), words) {
		t.Errorf("the chart's README does not contain the command %q, with which these tests load the image", words)
	}
	said, err := os.ReadFile(built(imageFile))
	if err != nil {
		t.Fatal(err)
	}
	digests, _, _ := strings.Cut(string(said), ", written to ")
	lines := strings.Split(digests, "\n") // one line for each platform, and one for all platforms
	words := strings.Fields(lines[len(lines)-1])
	digest := words[0]
	name := words[1]
	for _, n := range it.Nodes {
		out, err := n.Command(t.Context(), "ctr", "-n", "k8s.io", "images", "list", "name=="+name).Output()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s\n%s", n.Name, out)
		for _, want := range []string{digest, "linux/amd64", "linux/arm64"} {
			if !strings.Contains(string(out), want) {
				t.Errorf("the image list does not contain %s on node %s", want, n.Name)
			}
		}
	}
}

// uids returns the user IDs of the sidecar process and the application process in a pod.
func (w *world) uids(pod string) (sidecar, app string) {
	w.t.Helper()
	for _, p := range processes(w.t) {
		if p.host != pod {
			continue
		}
		switch p.program {
		case "/starling":
			sidecar = p.uid
		case "/app":
			if len(p.args) > 1 && p.args[1] != "pause" {
				app = p.uid
			}
		}
	}
	return sidecar, app
}

// A process is a process of the cluster. The tests can see all of them.
type process struct {
	pid, program, uid, host string
	args                    []string
	rss                     int // KiB
}

func processes(t *testing.T) (all []process) {
	t.Helper()
	dirs, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range dirs {
		path := "/proc/" + d.Name()
		line, err := os.ReadFile(path + "/cmdline")
		if err != nil || len(line) == 0 {
			continue // the process is a kernel thread, or has ended
		}
		p := process{pid: d.Name(), args: strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")}
		p.program = p.args[0]
		environ, _ := os.ReadFile(path + "/environ")
		for e := range strings.SplitSeq(string(environ), "\x00") {
			if host, ok := strings.CutPrefix(e, "HOSTNAME="); ok {
				p.host = host
			}
		}
		status, _ := os.ReadFile(path + "/status")
		for line := range strings.Lines(string(status)) {
			var ignored string
			_, _ = fmt.Sscanf(line, "Uid: %s", &p.uid)
			_, _ = fmt.Sscanf(line, "VmRSS: %d %s", &p.rss, &ignored)
		}
		all = append(all, p)
	}
	return all
}
