package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/starlingmesh/starling/tests/e2e/kube/build"
)

const (
	readme            = "charts/starling/README.md"
	severalNamespaces = "docs/how-to/use-several-namespaces.md"
)

// block is a block of commands in a page of the documentation.
var block = regexp.MustCompile("(?s)\n```\n(.*?)```")

// follow runs the commands in a section of the documentation, as a user whose default namespace is that of the test. The manifests of
// the user are in cart.yaml. replace contains pairs: words of the page, and what the test uses instead.
func (w *world) follow(page, section, cart string, replace ...string) {
	w.t.Helper()
	repository, err := root()
	w.must("find the repository", err)
	text, err := os.ReadFile(filepath.Join(repository, page))
	w.must("read the documentation", err)
	_, rest, _ := strings.Cut(string(text), "\n"+section+"\n")
	rest, _, _ = strings.Cut(rest, "\n#")
	var script strings.Builder
	for _, b := range block.FindAllStringSubmatch(rest, -1) {
		script.WriteString(strings.NewReplacer(replace...).Replace(b[1]))
	}
	if script.Len() == 0 {
		w.t.Fatalf("%s has no commands in the section %q", page, section)
	}
	out, err := w.shell("set -x\n"+script.String(), cart)
	w.t.Logf("%s, %q:\n%s", page, section, out)
	w.must("follow the documentation", err)
}

// shell runs commands as a user whose default namespace is that of the test, and returns their output.
func (w *world) shell(script, cart string) (string, error) {
	w.t.Helper()
	out, err := w.shellCommand(script, cart).CombinedOutput()
	return string(out), err
}

func (w *world) shellCommand(script, cart string) *exec.Cmd {
	w.t.Helper()
	repository, err := root()
	w.must("find the repository", err)
	dir := w.t.TempDir()
	w.must("link the charts", os.Symlink(filepath.Join(repository, "charts"), filepath.Join(dir, "charts")))
	w.must("write the manifests", os.WriteFile(filepath.Join(dir, "cart.yaml"), []byte(cart), 0o600))
	config := filepath.Join(dir, "kubeconfig")
	admin := api.AuthInfo{ClientCertificate: it.File("admin.crt"), ClientKey: it.File("admin.key")}
	w.must("write a kubeconfig", it.WriteKubeconfig(config, it.URL(), admin, w.ns))
	c := exec.CommandContext(w.t.Context(), "bash", "-eu", "-o", "pipefail", "-c", script)
	c.Dir, c.Env = dir, append(os.Environ(), "KUBECONFIG="+config, "HOME="+dir, "PATH="+built(bin)+":"+os.Getenv("PATH"))
	return c
}

// inject returns manifests with the sidecar of the release starling.
func (w *world) inject(manifests string) string {
	w.t.Helper()
	c := exec.CommandContext(w.t.Context(), filepath.Join(built(bin), "starling"), "inject")
	c.Stdin = strings.NewReader(manifests)
	out, err := c.Output()
	w.must("starling inject", err)
	return string(out)
}

// bin is the directory of the programs that a user has: starling, kubectl and helm.
const bin = "bin"

func buildPrograms(ctx context.Context, repository string) error {
	install := exec.CommandContext(ctx, "go", "install", "./cmd/starling") // the command in the README
	install.Dir, install.Env = repository, append(os.Environ(), "GOBIN="+built(bin))
	if out, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("install starling: %w: %s", err, out)
	}
	if err := os.Symlink("starling", filepath.Join(built(bin), "kubectl-starling")); err != nil {
		return err
	}
	for name, command := range map[string]string{"kubectl": "kubernetes", "helm": "helm"} {
		program, err := build.Program(ctx, command, os.Stderr)
		if err != nil {
			return err
		}
		if command == "kubernetes" {
			program += " kubectl"
		}
		if err := os.WriteFile(filepath.Join(built(bin), name), []byte("#!/bin/sh\nexec "+program+" \"$@\"\n"), 0o700); err != nil {
			return err
		}
	}
	return nil
}
