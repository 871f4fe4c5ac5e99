package overlay

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// rejectReason is the reason why a connection did not become a link. The names of the reasons are in a metric.
type rejectReason uint8

const (
	noData               rejectReason = iota + 1 // the client sent nothing
	closedEarly                                  // the client closed the connection before it sent anything
	handshakeTimeout                             // the handshake did not finish in time
	notTLS                                       // the first bytes are not TLS
	tlsFailed                                    // the TLS handshake failed, or the connection broke
	invalidHello                                 // the first message was not a valid Hello
	otherCluster                                 // the cluster names differ
	incompatibleVersion                          // no common protocol version
	invalidNodeID                                // the node ID does not match the key, or the signature is wrong
	wrongCertificateName                         // the certificate was issued for another name
	connectedToSelf                              // the node has connected to itself
	tooManyHandshakes                            // see Limits.Handshakes
	tooManyLinks                                 // see Limits.Links
	noMainConnection                             // an additional connection for a link that does not exist or has too many
	unexpectedNode                               // another node than expected replied
	faultInjected                                // blocked by fault injection
	denied                                       // see Overlay.Deny
	rejectReasons
)

var rejectReasonNames = [rejectReasons]string{
	"", "no_data", "closed_early", "handshake_timeout", "not_tls", "tls_failed", "invalid_hello", "other_cluster",
	"incompatible_version", "invalid_node_id", "wrong_certificate_name", "connected_to_self", "too_many_handshakes",
	"too_many_links", "no_main_connection", "unexpected_node", "fault_injected",
	"denied",
}

func (w rejectReason) String() string { return rejectReasonNames[w] }

// rejection is the error of a handshake.
type rejection struct {
	why rejectReason
	err error
	id  peer.ID // the node that replied, with the reason unexpectedNode
}

// reject returns a rejection. If the error shows a more precise reason, that one is used: an invalid message, a
// timeout, or the reason that the other node sent.
func reject(why rejectReason, err error) *rejection {
	var said *wire.Refusal
	var unread *wire.Error
	switch {
	case errors.As(err, &unread):
		why = invalidHello
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		why = handshakeTimeout
	case errors.As(err, &said):
		switch said.Why {
		case wire.RefusedVersion:
			why = incompatibleVersion
		case wire.RefusedCluster:
			why = otherCluster
		case wire.RefusedName:
			why = wrongCertificateName
		case wire.RefusedBusy:
			why = tooManyLinks
		default:
			why = tooManyHandshakes
			for _, known := range []rejectReason{denied, faultInjected} {
				if said.Text == known.String() {
					why = known
				}
			}
		}
	}
	return &rejection{why: why, err: err}
}

// errPacketsLost is a part of the error of a handshake that stalled while TCP lost data. The packets that open a
// connection are small, and those of the handshake have the full size.
var errPacketsLost = errors.New("large packets are lost; check the MTU of the network")

// errOurUsage is a part of the error of a handshake in which the peer rejected a certificate that lacks a usage. The
// peer's alert does not give a reason.
var errOurUsage = errors.New("this node's certificate lacks a usage")

// stalled reports whether the handshake timed out, also by the timer of the kernel for unacknowledged data.
func (r *rejection) stalled() bool {
	return r.why == handshakeTimeout || errors.Is(r.err, syscall.ETIMEDOUT)
}

func (r *rejection) Error() string { return r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

// dialWhy returns the reason of a failed connection attempt as the core knows it, and the node that replied, if it is
// another one than expected.
func dialWhy(err error) (protocol.DialWhy, peer.ID) {
	var r *rejection
	var timeout net.Error
	switch {
	case errors.As(err, &r):
		switch r.why {
		case handshakeTimeout:
			return protocol.DialTimeout, peer.ID{}
		case otherCluster:
			return protocol.DialCluster, peer.ID{}
		case incompatibleVersion:
			return protocol.DialVersion, peer.ID{}
		case connectedToSelf:
			return protocol.DialSelf, peer.ID{}
		case unexpectedNode:
			return protocol.DialOtherNode, r.id
		case tlsFailed, invalidHello, invalidNodeID, wrongCertificateName:
			return protocol.DialTLS, peer.ID{}
		default:
			return protocol.DialNetwork, peer.ID{}
		}
	case errors.Is(err, syscall.ECONNREFUSED):
		return protocol.DialRefused, peer.ID{}
	case errors.Is(err, context.Canceled), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE),
		errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.ENOBUFS):
		return protocol.DialLocal, peer.ID{}
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return protocol.DialTimeout, peer.ID{}
	default:
		return protocol.DialNetwork, peer.ID{}
	}
}
