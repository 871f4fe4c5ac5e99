package gateway

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// writeCertificate writes a certificate that is valid for a day, and its key, into one file.
func writeCertificate(t *testing.T, path string, from time.Time) {
	t.Helper()
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{NotBefore: from, NotAfter: from.Add(24 * time.Hour)}
	certificate, signErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(keyErr, signErr, encodeErr, os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestARenewedCertificateTakesOverWhenItIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, start := filepath.Join(t.TempDir(), "tls.pem"), time.Now()
		writeCertificate(t, path, start)
		c, err := LoadCertificate(path, path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}

		writeCertificate(t, path, start.Add(time.Hour))
		for _, want := range []time.Time{start, start.Add(time.Hour)} {
			time.Sleep(40 * time.Minute)
			if got, _ := c.get(nil); !got.Leaf.NotBefore.Equal(want) {
				t.Errorf("at %v, the certificate is valid from %v, want %v", time.Now(), got.Leaf.NotBefore, want)
			}
		}
	})
}
