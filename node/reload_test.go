package node_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// watchedFiles returns the content of each file that a configuration can name.
func watchedFiles(t *testing.T) map[string]string {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"shop"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	der, err = x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	return map[string]string{
		"tls.crt": cert, "tls.key": key, "ca.crt": cert, "gateway.crt": cert, "gateway.key": key,
		"key": keys.New().Reveal(), "accept_key": keys.New().Reveal(), "token": "a-token-of-some-length",
		"header": "secret", "routes": "[{method: b, url: 'http://localhost/'}]",
	}
}

// Each way to replace a file calls pause while the new content cannot be used.
var replacements = map[string]func(t *testing.T, n *nodetest.Node, name, text string, pause func()){
	"unreadable": func(t *testing.T, n *nodetest.Node, name, text string, pause func()) {
		path := n.WriteFile(name, text)
		must(t, os.Chmod(path, 0))
		pause()
		must(t, os.Chmod(path, 0o600))
	},
	"missing": func(t *testing.T, n *nodetest.Node, name, text string, pause func()) {
		must(t, os.Remove(filepath.Join(n.Dir(), name)))
		pause()
		n.WriteFile(name, text)
	},
	"half written": func(_ *testing.T, n *nodetest.Node, name, text string, pause func()) {
		n.WriteFile(name, text[:len(text)/2])
		pause()
		n.WriteFile(name, text)
	},
	"linked": func(t *testing.T, n *nodetest.Node, name, text string, pause func()) {
		path := filepath.Join(n.Dir(), name)
		link := func(target string) {
			must(t, os.Symlink(n.WriteFile(target, text), path+".link"))
			must(t, os.Rename(path+".link", path))
		}
		link("first")
		pause()
		link("second")
	},
}

// This test must not run in parallel with others, because it changes the user of the process.
func TestEachWatchedFileTakesEffectHoweverItIsReplaced(t *testing.T) {
	const (
		withCertificates = "security: {certificate_file: @tls.crt, key_file: @tls.key, authority_file: @ca.crt}"
		withSecrets      = `security: {key: 'file:@key', accept_key: 'file:@accept_key'}
gateway: {listen: ':7829', token: 'file:@token', certificate_file: @gateway.crt, key_file: @gateway.key}
forward: [{method: a, url: 'http://localhost/', headers: {X-Key: 'file:@header'}}]
forward_file: @routes`
	)
	if os.Geteuid() == 0 { // root could read every file
		t.Setenv("TMPDIR", "/tmp")
		must(t, syscall.Seteuid(65534))
		defer func() { must(t, syscall.Seteuid(0)) }()
	}
	for _, c := range []struct{ config, files, logged string }{
		{withCertificates, "tls.crt tls.key ca.crt", "certificate files reloaded"},
		{withSecrets, "config.yaml key accept_key token header routes gateway.crt gateway.key", "configuration reloaded"},
	} {
		for name := range strings.FieldsSeq(c.files) {
			for way := range replacements {
				t.Run(name+" "+way, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { replaceWatchedFile(t, c.config, name, way, c.logged) })
				})
			}
		}
	}
}

func replaceWatchedFile(t *testing.T, config, name, way, logged string) {
	configOf := func(n *nodetest.Node) string { return strings.ReplaceAll(config, "@", n.Dir()+"/") }
	cluster := nodetest.New(t, nodetest.Options{Nodes: 1, NoApps: true, ConfigOf: configOf})
	n := cluster.Node(1)
	for file, text := range watchedFiles(t) {
		n.WriteFile(file, text)
	}
	n.Start()
	cluster.Sleep(3 * time.Second)
	text, err := os.ReadFile(filepath.Join(n.Dir(), name))
	must(t, err)

	var before string
	replacements[way](t, n, name, string(text), func() {
		cluster.Sleep(3 * time.Second)
		first := n.Log()
		cluster.Sleep(90 * time.Second) // longer than the log holds back a repeated warning
		before = n.Log()
		if more := before[len(first):]; strings.Contains(more, "reloaded") || strings.Contains(more, "cannot be used") {
			t.Errorf("the log repeats itself:\n%s", more)
		}
	})
	cluster.Sleep(4 * time.Second)

	if after := n.Log()[len(before):]; !strings.Contains(after, logged) {
		t.Errorf("want %q in the log, got:\n%s", logged, after)
	}
	_, metrics := n.Probe("/metrics")
	for _, check := range []string{"config", "certificate"} {
		if !strings.Contains(metrics, fmt.Sprintf("{check=%q} 0", check)) {
			t.Errorf("the check %s still fails", check)
		}
	}
}
