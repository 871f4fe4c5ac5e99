package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/starlingmesh/starling/tests/e2e/kube/build"
)

// issuers are the certificate authority of the namespace and its issuer. cert-manager also creates the authority's certificate.
const issuers = `apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: bootstrap}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: authority}
spec:
  isCA: true
  commonName: birds
  secretName: authority
  privateKey: {algorithm: Ed25519, rotationPolicy: Never}
  issuerRef: {name: bootstrap}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: birds}
spec: {ca: {secretName: authority}}
`

// The certificate is renewed every 30 seconds, which is the shortest interval that cert-manager allows.
func TestACertificateOfCertManagersIsUsedAndRenewed(t *testing.T) {
	w := newWorld(t)
	w.certManager()
	path := filepath.Join(t.TempDir(), "issuers.yaml")
	w.must("write it down", os.WriteFile(path, []byte(issuers), 0o600))
	w.kubectl("apply", "-f", path)
	w.install("birds", "demo.replicas=3", "security.certificates.certManager.enabled=true",
		"security.certificates.certManager.issuer.name=birds",
		"security.certificates.certManager.duration=1h", "security.certificates.certManager.renewBefore=59m30s")
	pods := w.pods(demo)
	w.awaitMembers("all are members", names(pods))
	first := map[string]string{}
	for _, p := range pods {
		leaf, err := shown(t.Context(), p)
		w.must("look at a sidecar's certificate", err)
		first[p.Name] = leaf.SerialNumber.String()
		if _, ok := leaf.PublicKey.(ed25519.PublicKey); !ok || !slices.Equal(leaf.DNSNames, []string{"birds-starling." + w.ns + ".svc"}) {
			t.Errorf("the certificate of %s has the names %v and a key of type %T", p.Name, leaf.DNSNames, leaf.PublicKey)
		}
	}
	t.Logf("serial numbers of the certificates: %v", first)
	w.await("every sidecar shows another certificate", func() error {
		for _, p := range pods {
			if leaf, err := shown(t.Context(), p); err != nil || leaf.SerialNumber.String() == first[p.Name] {
				return errors.Join(fmt.Errorf("%s still uses its first certificate", p.Name), err)
			}
		}
		return nil
	})
	// New links must use the new certificate, so one pod is replaced and must join.
	w.kubectl("delete", "pod", pods[0].Name)
	w.kubectl("rollout", "status", "deployment/birds-starling-demo", "--timeout="+patience.String())
	after := names(w.pods(demo))
	w.awaitMembers("a new pod is a member, too", after)
	out, err := w.starling(after[0], "multicall", "demo.echo", "hello")
	w.must("ask everybody", err)
	w.must("three replies", wantAll(table(out, "NODE", "VERDICT"), "replied", after))
	for _, p := range w.pods(demo) {
		if n := p.Status.InitContainerStatuses[0].RestartCount; n != 0 {
			t.Errorf("the sidecar of %s was restarted %d times, want 0", p.Name, n)
		}
	}
}

// shareIssuer gives another namespace the same issuer, as a ClusterIssuer would.
func (w *world) shareIssuer(other *world) {
	w.t.Helper()
	w.kubectl("wait", "--for=condition=Ready", "--timeout="+patience.String(), "certificate/authority")
	data := w.kubectl("get", "secret", "authority", "-o", "jsonpath={.data}")
	other.apply("apiVersion: v1\nkind: Secret\nmetadata: {name: authority}\ndata: " + data + "\n" +
		issuers[strings.LastIndex(issuers, "---"):])
}

// Sidecars accept only the name in their own certificate, so both namespaces and both releases need the same one.
func TestAnUpgradeWithCertificatesJoinsTheNamespaces(t *testing.T) {
	w, other := newWorld(t), newWorld(t)
	w.certManager()
	w.apply(issuers)
	w.shareIssuer(other)
	previous := w.previousChart()
	for _, in := range []*world{w, other} {
		in.helm("install", "birds", previous, "--set", "cluster=birds,demo.replicas=1",
			"--set", fmt.Sprintf("discovery.namespaces={%s,%s}", w.ns, other.ns),
			"--set-json", `security.certificates.certManager={"enabled":true,"issuer":{"name":"birds"}}`)
	}
	awaitName := func(in *world) {
		in.await("the sidecar in "+in.ns+" shows the name of "+w.ns, func() error {
			pods := in.pods(demo)
			if len(pods) != 1 || pods[0].Status.PodIP == "" {
				return fmt.Errorf("the pods are %v", names(pods))
			}
			leaf, err := shown(t.Context(), pods[0])
			if err == nil && !slices.Equal(leaf.DNSNames, []string{"birds-starling." + w.ns + ".svc"}) {
				err = fmt.Errorf("it has the names %v", leaf.DNSNames)
			}
			return err
		})
	}
	awaitName(w)
	awaitName(other)

	awaitCluster := func(what string) {
		first := w.pods(demo)[0].Name
		w.awaitMembers(what, []string{first + "." + w.ns, other.pods(demo)[0].Name + "." + other.ns}, first)
	}
	upgrade := func(in *world) {
		in.helm("upgrade", "birds", chart(t), "--reuse-values")
		in.kubectl("rollout", "status", "deployment/birds-starling-demo", "--timeout="+patience.String())
		awaitName(in)
	}
	awaitCluster("the pods of the previous release are one cluster")
	upgrade(other)
	awaitCluster("both versions are one cluster")
	upgrade(w)
	awaitCluster("the upgraded pods are one cluster")
}

// certManager runs the controllers of cert-manager until the test ends.
func (w *world) certManager() {
	w.t.Helper()
	w.kubectl("apply", "--server-side", "-f", built(crds))
	w.kubectl("wait", "--for=condition=Established", "--timeout="+patience.String(), "crd/certificates.cert-manager.io", "crd/issuers.cert-manager.io",
		"crd/certificaterequests.cert-manager.io")
	program, err := build.Program(w.t.Context(), "certmanager", os.Stderr)
	w.must("find cert-manager", err)
	p := it.Process("cert-manager", program, it.File("admin.kubeconfig"))
	w.must("start cert-manager", p.Start())
	w.t.Cleanup(func() {
		p.Kill()
		if log, err := os.ReadFile(it.File("cert-manager.log")); err == nil && w.t.Failed() {
			w.t.Logf("the end of cert-manager's log\n%s", log[max(0, len(log)-6000):])
		}
	})
}

// shown returns the certificate that the sidecar of a pod presents.
func shown(ctx context.Context, pod corev1.Pod) (leaf *x509.Certificate, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	d := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"starling"},
		InsecureSkipVerify: true, // the test only reads the certificate
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf = s.PeerCertificates[0]
			return nil
		},
	}}
	conn, err := d.DialContext(ctx, "tcp", net.JoinHostPort(pod.Status.PodIP, "7827"))
	if leaf != nil { // the sidecar can reject the connection, because it has no client certificate
		if err == nil {
			_ = conn.Close()
		}
		return leaf, nil
	}
	return nil, err
}
