package scenarios

import (
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestAnUnusableCertificateDoesNotReplaceAGoodOne(t *testing.T) {
	quick.SkipHeavy(t)
	ca := newAuthority(t)
	inCluster(t, nodetest.Options{Nodes: 2, ConfigOf: ca.configOf}, func(t *testing.T, w world) {
		n := w.Node(1)
		for why, change := range map[string]func(*x509.Certificate){
			`issued for "other"`: func(c *x509.Certificate) { c.DNSNames = []string{"other"} },
			"expired on":         func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) },
		} {
			ca.issue(n.Dir(), n.Name, change)
			w.awaitOutput(n, 5*time.Second, "check", 6, why, "previous certificate")

			w.Node(2).Restart()
			w.awaitComplete(time.Minute)

			cfg, err := config.Load(filepath.Join(n.Dir(), "config.yaml"))
			check(t, err)
			wantWords(t, "validate", cfg.CheckFiles("f", nil).Error(), why)
		}
	})
}

func TestAnExpiredCertificateDoesNotReplaceThatOfTheGateway(t *testing.T) {
	quick.SkipHeavy(t)
	ca := newAuthority(t)
	configOf := func(n *nodetest.Node) string {
		f := ca.issue(n.Dir(), n.Name, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Minute) })
		return fmt.Sprintf("gateway: {listen: ':7829', token: a-token-of-some-length, certificate_file: %q, key_file: %q}",
			f.Cert, f.Key)
	}
	inCluster(t, nodetest.Options{Nodes: 1, ConfigOf: configOf}, func(t *testing.T, w world) {
		n := w.Node(1)

		ca.issue(n.Dir(), n.Name, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })
		w.awaitOutput(n, 10*time.Second, "check", 6, "gateway.certificate_file has expired", "previous certificate")

		w.Sleep(time.Minute) // the previous one expires too
		w.awaitOutput(n, 10*time.Second, "check", 6, "gateway.certificate_file has expired")

		ca.issue(n.Dir(), n.Name)
		w.Sleep(10 * time.Second)
		if out, _ := w.run(n, "check"); strings.Contains(out, "has expired") {
			t.Errorf("check still fails after a renewal:\n%s", out)
		}

		ca.issue(n.Dir(), n.Name, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Minute) })
		w.Sleep(10 * time.Second)
		w.run(n, "check") // makes the gateway read the files

		w.Sleep(time.Minute) // the files are not renewed
		w.awaitOutput(n, 10*time.Second, "check", 6, "gateway.certificate_file has expired")
	})
}

func TestAFailedStartKeepsEachFile(t *testing.T) {
	quick.SkipHeavy(t)
	var more string
	configOf := func(n *nodetest.Node) string { return fmt.Sprintf("state: {folder: %q}\n", n.Dir()) + more }
	inCluster(t, nodetest.Options{Nodes: 1, ConfigOf: configOf}, func(t *testing.T, w world) {
		n := w.Node(1)
		stored := func() map[string]string {
			files := map[string]string{}
			paths, _ := filepath.Glob(filepath.Join(n.Dir(), "*"))
			for _, path := range paths {
				data, _ := os.ReadFile(path)
				files[filepath.Base(path)] = string(data)
			}
			delete(files, "config.yaml")
			return files
		}
		w.must(n, "state put flags mode on")
		n.Stop()
		n.WriteFile("api.sock.missed", `{"format": 1, "missed": {"m": 3}}`)
		before := stored()

		more = "cluster: renamed\napi: {group: no-such-group}"
		if n.TryStart() == nil || !maps.Equal(stored(), before) {
			t.Fatalf("want a failed start that keeps the files %q, got %q", before, stored())
		}

		// A start that succeeds sets the entries aside. Later processes report them until they are deleted.
		more = "cluster: renamed"
		n.Start()
		n.WriteFile("entries.unused-2", "")
		n.Restart()
		w.awaitOutput(n, 5*time.Second, "check", 6, "entries.unused was not read", "entries.unused-2 was not read")
		check(t, os.Remove(filepath.Join(n.Dir(), "entries.unused-2")))
		w.Sleep(2 * time.Second)
		if out, _ := w.run(n, "check"); strings.Contains(out, "unused-2") {
			t.Errorf("check names a deleted file:\n%s", out)
		}
	})
}
