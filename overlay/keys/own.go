package keys

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// CheckOwn checks the certificate of a source for mistakes because of which every peer would reject it. name is that of
// the node, or empty if it is not known.
func CheckOwn(s Source, name string) error {
	own, err := s.Own()
	if err != nil {
		return fmt.Errorf("this node's certificate: %w", err)
	}
	if own.Leaf == nil {
		return errors.New("this node's certificate has no parsed leaf")
	}
	return checkOwn(s, own.Leaf, name, Ends(s))
}

func checkOwn(s Source, leaf *x509.Certificate, name string, ends time.Time) error {
	if err := s.CheckName(leaf, name); err != nil && name != "" {
		return fmt.Errorf("this node's certificate: %w", err)
	}
	if now := time.Now(); !ends.IsZero() && now.After(ends) {
		return fmt.Errorf("this node's certificate expired on %s: renew it, or correct the clock of this machine, "+
			"which shows %s", ends.Format(time.RFC3339), now.Format(time.RFC3339))
	}
	return nil
}

// CheckRenewal returns why a source still uses its previous certificate, although its files have changed.
func CheckRenewal(s Source) error {
	if c, ok := s.(*certs); ok {
		return c.current().refused
	}
	return nil
}
