package forward

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

// handshake starts TLS. It reads the files each time, so that a renewed certificate needs no restart.
func (e *endpoint) handshake(ctx context.Context, raw net.Conn) (net.Conn, error) {
	config, err := e.currentTLS()
	if err != nil {
		return nil, err
	}
	c := tls.Client(raw, config)
	return c, c.HandshakeContext(ctx)
}

// tlsFiles is the result of readTLS.
type tlsFiles struct {
	config *tls.Config
	err    error
}

// currentTLS is readTLS, but returns its last result while a file does not respond.
func (e *endpoint) currentTLS() (*tls.Config, error) {
	if e.CAFile == "" && e.PinnedFile == "" {
		return e.readTLS()
	}
	files := e.files.Get(0, func(tlsFiles) (next tlsFiles) {
		next.config, next.err = e.readTLS()
		return next
	})
	if files.config == nil && files.err == nil {
		return nil, errors.New("the certificate file of the route does not respond")
	}
	return files.config, files.err
}

// readTLS reads the certificate file of a route, if it has one.
func (e *endpoint) readTLS() (*tls.Config, error) {
	config := &tls.Config{ServerName: e.serverName, MinVersion: tls.VersionTLS12}
	switch {
	case e.CAFile != "":
		authorities, _, err := userfile.ReadAuthorities(e.CAFile)
		if err != nil {
			return nil, fmt.Errorf("read ca_file: %w", err)
		}
		config.RootCAs = authorities
	case e.PinnedFile != "":
		pinned, err := userfile.ReadPEM(e.PinnedFile)
		if err != nil {
			return nil, fmt.Errorf("read pinned_certificate_file: %w", err)
		}
		config.InsecureSkipVerify = true //nolint:gosec // the comparison replaces the checks of issuer, name and time
		config.VerifyConnection = func(s tls.ConnectionState) error { return checkPin(pinned, s.PeerCertificates[0].Raw) }
	}
	return config, nil
}

func checkPin(pinned, certificate []byte) error {
	for block, rest := pem.Decode(pinned); block != nil; block, rest = pem.Decode(rest) {
		if bytes.Equal(block.Bytes, certificate) {
			return nil
		}
	}
	return errors.New("its certificate is not in pinned_certificate_file")
}
