package overlay

import (
	"crypto/tls"
	"errors"
	"net"

	"github.com/starlingmesh/starling/overlay/keys"
)

// NoNode reports whether the error proves that no node runs at the address: the port is closed, another service has replied, or the
// host name does not exist. A connection that is accepted and stays silent proves nothing, because a node can hang.
func (e *DialError) NoNode() bool {
	if name, ok := errors.AsType[*net.DNSError](e.Err); ok {
		return name.IsNotFound
	}
	if r, ok := errors.AsType[*rejection](e.Err); ok {
		return errors.As(r.err, new(tls.RecordHeaderError)) || errors.Is(r.err, keys.ErrNotStarling) || r.why == notTLS
	}
	return e.Cause == CauseRefused
}
