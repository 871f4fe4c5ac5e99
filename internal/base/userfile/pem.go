package userfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

const pemBegin = "-----BEGIN "

// ReadPEM returns the text of a PEM file. A damaged block is an error, because the standard library would skip it.
func ReadPEM(path string) ([]byte, error) {
	data, err := Read(path, PEMMax)
	if err != nil {
		return nil, err
	}
	return checkPEM(path, data)
}

func checkPEM(name string, data []byte) ([]byte, error) {
	if bytes.HasPrefix(data, []byte{0x30, 0x82}) {
		return nil, Errorf(name, 0, "the file has the format DER or PKCS #12; convert it to PEM with openssl")
	}
	text, err := Text(name, data)
	if err != nil {
		return nil, err
	}
	var begins []int
	at := 0
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(bytes.TrimSpace(line), []byte(pemBegin)) {
			begins = append(begins, at)
		}
		at += len(line)
	}
	if len(begins) == 0 {
		return nil, Errorf(name, 0, "the file contains no PEM certificate or key; a line must begin with %q", pemBegin)
	}
	begins = append(begins, len(text))
	for i, from := range begins[:len(begins)-1] {
		if block, _ := pem.Decode(text[from:begins[i+1]]); block == nil {
			return nil, Errorf(name, LineAt(text, from), "the PEM block that begins here is incomplete, indented or damaged; copy it again")
		}
	}
	return text, nil
}

// ReadAuthorities returns the certificates in a PEM file, and its text.
func ReadAuthorities(path string) (*x509.CertPool, []byte, error) {
	text, err := ReadPEM(path)
	if err != nil {
		return nil, nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, nil, Errorf(path, 0, "the file contains no PEM certificate; use the certificate of the CA, and not its key")
	}
	return pool, text, nil
}

// ReadKeyPair reads a certificate chain and its private key from PEM files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err == nil:
		return pair, nil
	case bytes.Contains(key, []byte("ENCRYPTED")):
		return pair, Errorf(keyFile, 0, "the private key has a password; remove it with `openssl pkey`")
	default:
		return pair, fmt.Errorf("read %s with %s: %w", certFile, keyFile, err)
	}
}

// CheckReplacement returns an error if a certificate that is valid now would be replaced by one that is not valid yet.
// That happens if it was issued in advance, or if the issuer's clock is ahead.
func CheckReplacement(now time.Time, inUse, next *tls.Certificate) error {
	from, until := validity(inUse)
	if now.Before(from) || now.After(until) {
		return nil // peers reject the one in use as well, so keeping it would gain nothing
	}
	if begins, _ := validity(next); now.Before(begins) {
		return fmt.Errorf("the new certificate is not valid before %s, and takes over then", begins.Format(time.RFC3339))
	}
	return nil
}

// validity returns from when all certificates of a chain are valid, and when its leaf expires.
func validity(pair *tls.Certificate) (from, until time.Time) {
	for i, der := range pair.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			continue // the handshake reports it
		}
		if i == 0 {
			until = c.NotAfter
		}
		from = deadline.Later(from, c.NotBefore)
	}
	return from, until
}
