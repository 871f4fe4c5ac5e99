// Package keys proves membership in a cluster. It has the certificates that nodes use, made from a pre-shared key or
// read from files, the TLS configuration that requires them on both sides, and the key of a process from which its node
// ID is made. It opens no connection.
package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// Source provides the certificate of this node and checks those of others. Its methods can be called from any
// goroutine.
type Source interface {
	// Own returns the current certificate of this node. It is another pointer after each change of the source, also if only
	// the accepted certificates of others have changed.
	Own() (*tls.Certificate, error)
	// Check returns an error if a certificate chain does not prove membership. The chain begins with the certificate of
	// the node. server is true if the node has accepted the connection.
	Check(chain []*x509.Certificate, server bool) error
	// CheckName returns an error if a node with a valid certificate must not use a name.
	CheckName(leaf *x509.Certificate, name string) error
	// ProvesNames reports whether CheckName can return an error. If not, a node can choose any name.
	ProvesNames() bool
}

// alpn is the protocol name in the TLS handshake (ALPN, RFC 7301).
const alpn = "starling"

var (
	// ErrNotStarling means that the server supports TLS, but not the protocol of Starling.
	ErrNotStarling = errors.New("the server at this address is not a Starling node")
	// ErrOtherService means that the certificate was signed by the right authority, but for another service.
	ErrOtherService = errors.New("the certificate is signed by this cluster's authority, " +
		"but its subject alternative names differ from this node's")
)

// TLS returns a configuration for TLS 1.3 in which both sides need a certificate. VerifyConnection checks the chain,
// because the accepted authorities can change while the node runs.
func TLS(keys Source, server bool) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{alpn},
		SessionTicketsDisabled: true,
		// The first records are as large as later ones. Small records at the beginning help browsers only.
		DynamicRecordSizingDisabled: true,
		GetCertificate:              func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return keys.Own() },
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return keys.Own() },
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, //nolint:gosec // VerifyConnection checks membership instead of the host name
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return errors.New("the peer sent no certificate")
			}
			if !server && state.NegotiatedProtocol != alpn {
				return ErrNotStarling
			}
			return keys.Check(state.PeerCertificates, !server)
		},
	}
}
