package gateway

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

// certificateFor is the time after which the files are read again.
const certificateFor = 5 * time.Second

// A Certificate is a certificate in two files, which can change.
type Certificate struct {
	certFile, keyFile string
	log               *slog.Logger

	mu     sync.Mutex // guards the rest
	loaded *tls.Certificate
	at     time.Time
}

// LoadCertificate reads the PEM files of a certificate and its key.
func LoadCertificate(certFile, keyFile string, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, log: log}
	return c, c.load()
}

func (c *Certificate) load() error {
	c.at = time.Now()
	pair, err := userfile.ReadKeyPair(c.certFile, c.keyFile)
	if err != nil {
		return fmt.Errorf("read gateway.certificate_file and gateway.key_file: %w", err)
	}
	c.loaded = &pair
	return nil
}

func (c *Certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) >= certificateFor {
		if err := c.load(); err != nil {
			c.log.Warn("the gateway continues with its previous certificate", "err", err)
		}
	}
	return c.loaded, nil
}
