package dns

import (
	"context"
	stdtls "crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// kind is the type of the records in a query.
type kind uint16

const (
	kindA    = kind(dns.TypeA)
	kindAAAA = kind(dns.TypeAAAA)
	kindSRV  = kind(dns.TypeSRV)
)

func (k kind) String() string { return dns.TypeToString[uint16(k)] }

// answer is the content of one response. It is empty if the name does not exist or has no such records.
type answer struct {
	addrs []netip.Addr            // of the name
	srvs  []service               // of the name
	glue  map[string][]netip.Addr // of the services' targets
	ttl   time.Duration           // of the shortest-lived record
	part  bool                    // a server that can have more records has failed
	bare  bool                    // the name exists, but has no such records
	alias string                  // name to query instead, because the server did not follow the CNAME
	size  int                     // in bytes

	truncated bool // the records did not fit into the response
}

func (a answer) empty() bool { return len(a.addrs) == 0 && len(a.srvs) == 0 }

type service struct {
	target           string // lower case, without the last dot
	port             uint16
	priority, weight uint16
}

// client sends a query to one server. An error means that the server did not respond or returned an error. If the name does not
// exist, the answer is empty. It is safe for concurrent use.
type client interface {
	query(ctx context.Context, server, name string, k kind) (answer, error)
}

// aliasesMax limits how many CNAME records are followed.
const aliasesMax = 8

// ednsSize is the size of UDP responses that we accept. Packets of this size are not fragmented (dnsflagday.net/2020).
const ednsSize = 1232

// miekg is a client that uses the library github.com/miekg/dns.
type miekg struct {
	transport string
	tlsName   string
	roots     *x509.CertPool // nil: those of the operating system
	timeout   time.Duration
}

func newClient(cfg Config) (*miekg, error) {
	m := &miekg{transport: cfg.Transport, tlsName: cfg.TLSName, timeout: cfg.Timeout}
	if cfg.TLSCA == "" {
		return m, nil
	}
	var err error
	if m.roots, _, err = userfile.ReadAuthorities(cfg.TLSCA); err != nil {
		return nil, fmt.Errorf("tls_ca: %w", err)
	}
	return m, nil
}

// query also follows aliases that the server did not follow.
func (m *miekg) query(ctx context.Context, server, name string, k kind) (answer, error) {
	at, ttl := name, time.Duration(0)
	for range aliasesMax {
		a, err := m.queryOnce(ctx, server, at, k)
		if err != nil {
			return answer{}, fmt.Errorf("query %s for %s %s: %w", server, k, at, err)
		}
		ttl = shorter(ttl, a.ttl)
		if a.alias == "" {
			a.ttl = ttl
			return a, nil
		}
		at = a.alias
	}
	return answer{}, discovery.Classed(discovery.Unavailable, "query %s for %s %s: more than %d aliases (CNAME)", server, k, name, aliasesMax)
}

func (m *miekg) queryOnce(ctx context.Context, server, name string, k kind) (answer, error) {
	q := new(dns.Msg)
	q.SetQuestion(name, uint16(k))
	q.SetEdns0(ednsSize, false)
	reply, err := m.exchange(ctx, server, q, m.transport)
	if err == nil && reply.Rcode == dns.RcodeFormatError {
		// An old server that does not support EDNS (RFC 6891, 7).
		q.Extra = nil
		reply, err = m.exchange(ctx, server, q, m.transport)
	}
	if err == nil && reply.Truncated && m.transport == udp {
		// The library does not retry over TCP (RFC 7766, 5).
		whole, tcpErr := m.exchange(ctx, server, q, tcp)
		if tcpErr == nil && whole.Rcode == reply.Rcode {
			reply = whole
		}
	}
	if err != nil {
		return answer{}, err
	}
	a, err := read(reply, name, k)
	if err != nil {
		return answer{}, err
	}
	a.truncated = reply.Truncated
	if a.truncated && a.empty() { // as an empty sample, it would make each node take itself for the only one
		return answer{}, discovery.Classed(discovery.Unavailable, "the response was truncated, and the query over TCP failed")
	}
	return a, nil
}

func (m *miekg) exchange(ctx context.Context, server string, q *dns.Msg, transport string) (*dns.Msg, error) {
	limited, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	c := &dns.Client{Net: transport, Timeout: m.timeout}
	switch transport {
	case udp:
		c.UDPSize = ednsSize
	case tls:
		c.Net = "tcp-tls"
		// Without a name, the dialer verifies the server's address.
		c.TLSConfig = &stdtls.Config{ServerName: m.tlsName, RootCAs: m.roots, MinVersion: stdtls.VersionTLS12}
	}
	conn, err := c.DialContext(limited, server)
	if err != nil {
		return nil, err
	}
	hangUp := func() { _ = conn.Close() } // nothing remains to be sent
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)() // the library honors a deadline, but ignores a cancellation
	reply, _, err := c.ExchangeWithConnContext(limited, q, conn)
	if err != nil && reply != nil && reply.Truncated {
		return reply, nil // truncated within a record: queryOnce retries over TCP
	}
	return reply, err
}
