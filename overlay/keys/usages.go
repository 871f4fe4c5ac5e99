package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
)

// UsageFix is the remedy for a certificate that lacks a usage.
const UsageFix = "issue it with the extended key usages server auth and client auth, " +
	"because each node accepts and opens connections"

// CheckUsages returns an error if the certificate of a source, or an authority above it, lacks an extended key usage
// that a node needs. Such a node can still be a member, through connections in the other direction.
func CheckUsages(s Source) error {
	if c, ok := s.(*certs); ok {
		return c.current().lacksUsage
	}
	return nil
}

// IsWrongUsage reports whether a certificate was rejected because of its extended key usages.
func IsWrongUsage(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.IncompatibleUsage
}

// checkUsages verifies a certificate as a peer would, in both roles.
func checkUsages(own *tls.Certificate, roots *x509.CertPool) error {
	var missing []string
	if IsWrongUsage(verify(parseChain(own), roots, true)) {
		missing = append(missing, "server auth")
	}
	if IsWrongUsage(verify(parseChain(own), roots, false)) {
		missing = append(missing, "client auth")
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf("the certificate lacks the usage %s", strings.Join(missing, " and "))
}

// parseChain returns a certificate and the intermediate certificates that can be parsed.
func parseChain(own *tls.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{own.Leaf}
	for _, der := range own.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}
