package gateway

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// certificateFor is the time after which the files are read again.
const certificateFor = 5 * time.Second

var errExpired = errors.New("the certificate in gateway.certificate_file has expired")

// A Certificate is a certificate in two files, which can change.
type Certificate struct {
	certFile, keyFile string
	log               *slog.Logger
	loaded            disk.Reread[keyPair]
}

type keyPair struct {
	inUse   *tls.Certificate
	refused error // why the files have not replaced it
}

// LoadCertificate reads the PEM files of a certificate and its key.
func LoadCertificate(certFile, keyFile string, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, log: log}
	pair, err := c.load()
	c.loaded.Set(keyPair{inUse: pair})
	return c, err
}

func (c *Certificate) load() (*tls.Certificate, error) {
	pair, err := userfile.ReadKeyPair(c.certFile, c.keyFile)
	if err != nil {
		return nil, fmt.Errorf("read gateway.certificate_file and gateway.key_file: %w", err)
	}
	return &pair, nil
}

func (c *Certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return c.loaded.Get(certificateFor, c.reload).inUse, nil
}

func (c *Certificate) reload(last keyPair) keyPair {
	pair, err := c.load()
	// This also covers the certificate in use, so that check fails when the handshakes do.
	if err == nil && hasExpired(pair) {
		err = errExpired
	}
	if err == nil {
		err = userfile.CheckReplacement(time.Now(), last.inUse, pair)
	}
	if err == nil {
		return keyPair{inUse: pair}
	}
	if last.refused == nil || last.refused.Error() != err.Error() {
		c.log.Warn("the gateway continues with its previous certificate", "err", err)
	}
	return keyPair{inUse: last.inUse, refused: err}
}

func hasExpired(pair *tls.Certificate) bool {
	return pair.Leaf != nil && time.Now().After(pair.Leaf.NotAfter)
}

// Findings reports an expired certificate. The check of the configuration reports files that cannot be read. c is nil
// without TLS.
func (c *Certificate) Findings() []*starlingv1.Finding {
	if c == nil || !errors.Is(c.loaded.Get(certificateFor, c.reload).refused, errExpired) {
		return nil
	}
	return []*starlingv1.Finding{{
		What: "the gateway's certificate files are in use", Saw: errExpired.Error(),
		Fix: "renew the files; until then, the gateway uses its previous certificate",
	}}
}
