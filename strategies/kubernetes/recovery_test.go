package kubernetes

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/freeport"
)

func TestANewCAIsUsedWithoutARestart(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)))
	secure := httptest.NewTLSServer(s)
	t.Cleanup(secure.Close)
	file := filepath.Join(t.TempDir(), "ca.crt")
	trust := func(der []byte) {
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true}
	retired, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	trust(retired)
	c := s.config(EndpointSlices)
	c.Kubeconfig = writeKubeconfig(t, "server: "+secure.URL+", certificate-authority: "+file, "token: sesame")
	l := listen(t, mustNew(t, c, nil))
	l.waitForFailure(discovery.Auth, "certificate authority")
	trust(secure.Certificate().Raw)
	l.waitFor("10.5.0.2:7827")

	trust([]byte("half a certificate"))
	secure.CloseClientConnections()
	s.apply(sliceOf("cart-b", ip(2)))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
}

func TestAWatchThatKeepsFailingIsReplacedByAList(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)))
	l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
	l.waitFor("10.5.0.2:7827")
	s.fail(func(r *http.Request) (int, metav1.StatusReason) {
		if r.URL.Query().Get("resourceVersion") == "" {
			return 0, ""
		}
		return http.StatusGatewayTimeout, metav1.StatusReasonTimeout // "Too large resource version"
	})
	s.apply(sliceOf("cart-b", ip(2)))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
	l.wantNoneLost()
}

func TestTheSourceFollowsThePodsAfterEtcdWasRestored(t *testing.T) {
	t.Parallel()
	s, addr := newServer(t), freeport.Address(t)
	s.apply(sliceOf("cart-a", ip(1)))
	stop := s.serveAt(addr)
	c := s.config(EndpointSlices)
	c.Kubeconfig = writeKubeconfig(t, "server: http://"+addr, "token: sesame")
	l := listen(t, mustNew(t, c, nil))
	l.waitFor("10.5.0.2:7827")

	stop()
	l.waitForFailure(discovery.Unavailable, "connection refused")
	s.restore(1)
	s.apply(sliceOf("cart-a", ip(1), ip(2)))
	t.Cleanup(s.serveAt(addr))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")

	s.apply(sliceOf("cart-b", ip(3)))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827", "10.5.0.4:7827")
	l.wantNoneLost()
}

func TestOnlyTheFirstListMayBeStale(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.change(func() { s.noStream = true })
	s.apply(sliceOf("cart-a", ip(1)))
	l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
	l.waitFor("10.5.0.2:7827")
	var first string
	s.change(func() { first = strconv.Itoa(s.version) })
	s.fail(func(r *http.Request) (int, metav1.StatusReason) {
		if r.URL.Query().Get("resourceVersion") == first {
			return http.StatusGone, metav1.StatusReasonExpired
		}
		return 0, ""
	})
	s.apply(sliceOf("cart-b", ip(2)))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
	lists := slices.DeleteFunc(s.requests(), func(r string) bool { return !strings.HasPrefix(r, "list") })
	if !slices.Equal(slices.Compact(lists), []string{"list 0", "list "}) {
		t.Errorf("the requests are %q", s.requests())
	}
}
