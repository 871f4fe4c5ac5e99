package scenarios

import (
	"crypto/x509"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
)

func TestNodesWithTheSameSetOfNamesFormACluster(t *testing.T) {
	ca := newAuthority(t)
	names := map[string][]string{
		"node-1": {"cart.shop", "cart.shop.svc"},
		"node-2": {"cart.shop.svc", "cart.shop"},
		"node-3": {"cart.shop"},
	}
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, nodetest.Options{Nodes: 3, ConfigOf: func(n *nodetest.Node) string {
			files := ca.issue(n.Dir(), "", func(c *x509.Certificate) { c.DNSNames = names[n.Name] })
			files.Identity = keys.Shared
			return security(files)
		}})
		w.awaitFinding(w.Node(3), time.Minute, "its certificate has another name")
		w.awaitComplete(time.Minute, w.Node(3))
	})
}

func TestAMissingUsageIsNamed(t *testing.T) {
	ca := newAuthority(t)
	for missing, usage := range map[string]x509.ExtKeyUsage{
		"client auth": x509.ExtKeyUsageServerAuth,
		"server auth": x509.ExtKeyUsageClientAuth,
	} {
		synctest.Test(t, func(t *testing.T) {
			w := startAll(t, nodetest.Options{Nodes: 2, ConfigOf: func(n *nodetest.Node) string {
				return security(ca.issue(n.Dir(), n.Name, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }))
			}})
			n := w.Node(1)
			w.Sleep(10 * time.Second)
			said, _ := w.run(n, "check")
			wantWords(t, "check", said, "lacks the usage "+missing, "does not allow both server auth and client auth")
			if strings.Contains(said, "security.key") {
				t.Errorf("check blames the key:\n%s", said)
			}
			cfg, err := config.Load(filepath.Join(n.Dir(), "config.yaml"))
			check(t, err)
			check(t, cfg.CheckCertificates())
			wantWords(t, "validate", fmt.Sprint(cfg.CertificateWarnings("f")), "lacks the usage "+missing)
		})
	}
}
