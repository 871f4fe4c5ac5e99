package overlay

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Cause is the reason why a connection to an address did not reach a member, in terms of what an operator can correct.
type Cause string

// The causes. With the first eight, it does not matter or is unknown what runs at the address. With the others, a process has replied.
const (
	CauseRefused Cause = "refused" // nothing listens there
	CauseSilent  Cause = "silent"  // no reply: a firewall, or no machine
	CauseNetwork Cause = "network" // no route
	CauseMTU     Cause = "mtu"     // the connection opens with small packets, and the large ones of the handshake are lost
	CauseClosed  Cause = "closed"  // the connection was closed during the handshake
	CauseBusy    Cause = "busy"    // a limit of this node or of the other one was reached
	CauseDenied  Cause = "denied"  // this node does not connect to it, see Overlay.Deny
	CauseFault   Cause = "fault"   // fault injection blocks the connection

	CauseService     Cause = "service"     // another service than Starling
	CauseKey         Cause = "key"         // its certificate comes from another key, cluster or authority
	CauseCertificate Cause = "certificate" // its certificate is not valid at this time
	CauseOurs        Cause = "ours"        // it rejects this node's certificate
	CauseUsage       Cause = "usage"       // its certificate is only for servers, or only for clients
	CauseOurUsage    Cause = "our_usage"   // the same for this node's certificate
	CauseCluster     Cause = "cluster"     // another cluster name
	CauseVersion     Cause = "version"     // no protocol version in common
	CauseName        Cause = "name"        // its certificate was issued for another node
	CauseOtherName   Cause = "other_name"  // its certificate has another name, with security.identity: shared
	CauseUnwanted    Cause = "unwanted"    // the other node denies this one
)

// causes has the description and the remedy of each cause.
var causes = map[Cause][2]string{
	CauseRefused: {"no process listens there", "start the sidecar there, or correct the port"},
	CauseSilent:  {"no response", "check firewalls and network policies for the port, and whether the machine is up"},
	CauseNetwork: {"the network does not carry the connection", "check the address, the route to it, and firewalls"},
	CauseMTU: {
		"the connection opens, but its large packets are lost, which points to a wrong MTU",
		"lower the MTU of the network interfaces to that of the path (tunnels and overlay networks need less), " +
			"or let ICMP \"fragmentation needed\" and \"packet too big\" pass",
	},
	CauseClosed:      {"it closes the connection during the handshake", "check whether a sidecar listens there; a load balancer without a healthy target does the same"},
	CauseBusy:        {"a limit was reached", "look at tuning.links_max, tuning.handshakes_max and the limit of file descriptors on both nodes; the connection is tried again"},
	CauseDenied:      {"security.deny on this node lists it", "remove the address from discovery.sources, or correct security.deny"},
	CauseFault:       {"an injected fault blocks the connection", "run `starling fault list` on both nodes"},
	CauseService:     {"it does not respond like a Starling node", "if a sidecar runs there, check whether it hangs or is overloaded, and whether a wrong MTU blocks its packets; otherwise correct the address or the port in discovery.sources"},
	CauseKey:         {"it has another security.key, cluster or certificate authority", "use the same security.key and cluster on all nodes, or the same authority_file"},
	CauseCertificate: {"its certificate has expired, or is not valid yet", "renew the certificate there, or correct the clock of this machine"},
	CauseOurs:        {"it rejects this node's certificate", "compare security.key or the certificate authorities, the clocks and security.identity on both nodes"},
	CauseUsage:       {"its certificate does not allow both server auth and client auth", keys.UsageFix},
	CauseOurUsage:    {"this node's certificate does not allow both server auth and client auth", keys.UsageFix},
	CauseCluster:     {"it belongs to another cluster", "use the same cluster on all nodes, or remove the address from discovery.sources"},
	CauseVersion:     {"it speaks other versions of the protocol", "upgrade the older node"},
	CauseOtherName:   {"its certificate has another name than the one of this node", "set security.identity: per_node on all nodes if each one has its own certificate, or else use the same name in all certificates"},
	CauseUnwanted:    {"it lists this node in security.deny", "correct security.deny there"},
	CauseName:        {"its certificate was issued for another node", "give each node a certificate for its own name, or set security.identity: shared"},
}

// Text returns a description of the cause.
func (t Cause) Text() string { return causes[t][0] }

// Remedy returns what to do about the cause.
func (t Cause) Remedy() string { return causes[t][1] }

// Replied reports whether a process replied at the address that does not accept this node, or is not accepted.
func (t Cause) Replied() bool {
	switch t {
	case CauseRefused, CauseSilent, CauseNetwork, CauseMTU, CauseClosed, CauseBusy, CauseDenied, CauseFault, "":
		return false
	default:
		return true
	}
}

// A DialError is the error of a connection attempt that did not reach a member.
type DialError struct {
	Cause Cause
	Err   error
}

func (e *DialError) Error() string { return e.Cause.Text() + " (" + e.Err.Error() + ")" }
func (e *DialError) Unwrap() error { return e.Err }

// causeOf returns the cause of a failed connection attempt.
func causeOf(err error) Cause {
	var r *rejection
	if !errors.As(err, &r) {
		switch why, _ := dialWhy(err); why {
		case protocol.DialRefused:
			return CauseRefused
		case protocol.DialTimeout:
			return CauseSilent
		case protocol.DialLocal:
			return CauseBusy
		default:
			return CauseNetwork
		}
	}
	if errors.Is(r.err, errPacketsLost) {
		return CauseMTU
	}
	switch r.why {
	case tlsFailed:
		return tlsCause(r.err)
	case invalidHello, notTLS, handshakeTimeout: // a timeout means that the connection was accepted, but nothing replied
		return CauseService
	case otherCluster:
		return CauseCluster
	case denied:
		if errors.Is(r.err, errDenied) {
			return CauseDenied
		}
		return CauseUnwanted
	case faultInjected:
		return CauseFault
	case incompatibleVersion:
		return CauseVersion
	case wrongCertificateName, invalidNodeID:
		return CauseName
	default:
		return CauseBusy
	}
}

// tlsCause returns the cause of a failed TLS handshake.
func tlsCause(err error) Cause {
	var strange tls.RecordHeaderError
	var foreign x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var remote *net.OpError
	switch {
	case errors.As(err, &strange), errors.Is(err, keys.ErrNotStarling):
		return CauseService
	case errors.As(err, &foreign):
		return CauseKey
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return CauseCertificate
	case errors.Is(err, keys.ErrOtherService):
		return CauseOtherName
	case keys.IsWrongUsage(err):
		return CauseUsage
	case errors.Is(err, errOurUsage):
		return CauseOurUsage
	case errors.As(err, &invalid):
		return CauseKey
	case errors.As(err, &remote) && remote.Op == "remote error": // an alert (RFC 8446, section 6)
		if strings.Contains(remote.Err.Error(), "certificate") {
			return CauseOurs
		}
		return CauseService
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return CauseClosed
	default:
		return CauseService // it did not reply with TLS
	}
}
