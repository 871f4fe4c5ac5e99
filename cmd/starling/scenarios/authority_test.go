package scenarios

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
)

// An authority issues certificates. They are valid in virtual time, which begins in the year 2000.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

var validUntil = time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{t: t, key: newECKey(t)}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, NotAfter: validUntil,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key)
	check(t, err)
	a.cert, err = x509.ParseCertificate(der)
	check(t, err)
	return a
}

func newECKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	return k
}

// issue writes a certificate for one name into a directory.
func (a *authority) issue(dir, name string, changes ...func(*x509.Certificate)) keys.Files {
	key := newECKey(a.t)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: validUntil, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, change := range changes {
		change(template)
	}
	leaf, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	check(a.t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(a.t, err)
	file := func(kind, block string, der []byte) string {
		path := filepath.Join(dir, kind+".pem")
		check(a.t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: block, Bytes: der}), 0o600))
		check(a.t, os.Chtimes(path, time.Now(), time.Now()))
		return path
	}
	return keys.Files{
		Cert: file("crt", "CERTIFICATE", leaf), Key: file("key", "PRIVATE KEY", private), CA: file("ca", "CERTIFICATE", a.cert.Raw),
		Identity: keys.PerNode,
	}
}

// configOf gives a node a certificate for its name.
func (a *authority) configOf(n *nodetest.Node) string { return security(a.issue(n.Dir(), n.Name)) }

func security(f keys.Files) string {
	return fmt.Sprintf("security: {certificate_file: %q, key_file: %q, authority_file: %q, identity: %s}\n", f.Cert, f.Key, f.CA, f.Identity)
}

// source returns the keys of a process that the test plays.
func (a *authority) source(name string) keys.Source {
	s, err := keys.FromFiles(a.issue(a.t.TempDir(), name), slog.New(slog.DiscardHandler))
	check(a.t, err)
	return s
}
