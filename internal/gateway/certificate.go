package gateway

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// certificateFor is the time after which the files are read again.
const certificateFor = 5 * time.Second

// A Certificate is a certificate in two files, which can change.
type Certificate struct {
	certFile, keyFile string
	log               *slog.Logger
	loaded            disk.Reread[*tls.Certificate]
	warned            string // the error that was logged last; only reload uses it
}

// LoadCertificate reads the PEM files of a certificate and its key.
func LoadCertificate(certFile, keyFile string, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, log: log}
	pair, err := c.load()
	c.loaded.Set(pair)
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
	return c.loaded.Get(certificateFor, c.reload), nil
}

func (c *Certificate) reload(last *tls.Certificate) *tls.Certificate {
	pair, err := c.load()
	if err != nil {
		if err.Error() != c.warned {
			c.log.Warn("the gateway continues with its previous certificate", "err", err)
		}
		c.warned = err.Error()
		return last
	}
	c.warned = ""
	return pair
}
