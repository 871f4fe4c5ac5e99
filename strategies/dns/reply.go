package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
)

// read returns the content of a response.
func read(reply *dns.Msg, name string, k kind) (answer, error) {
	if len(reply.Question) != 1 || reply.Question[0].Qtype != uint16(k) || !strings.EqualFold(reply.Question[0].Name, name) {
		return answer{}, discovery.Classed(discovery.Unavailable, "the response does not match the query")
	}
	switch reply.Rcode {
	case dns.RcodeSuccess, dns.RcodeNameError:
	case dns.RcodeRefused, dns.RcodeNotAuth:
		return answer{}, discovery.Classed(discovery.Auth, "the server returned %s", dns.RcodeToString[reply.Rcode])
	default:
		return answer{}, discovery.Classed(discovery.Unavailable, "the server returned %s", dns.RcodeToString[reply.Rcode])
	}
	reply.Compress = true // so that Len returns the size that was received
	a := answer{glue: map[string][]netip.Addr{}, size: reply.Len()}
	ttl := minTTL{}
	owner := follow(reply.Answer, name)
	for _, rr := range reply.Answer {
		if rr.Header().Rrtype == uint16(k) && strings.EqualFold(rr.Header().Name, owner) {
			a.add(rr)
		}
		ttl.add(rr.Header().Ttl)
	}
	if k == kindSRV {
		for _, rr := range reply.Extra {
			if ip, ok := address(rr); ok {
				a.glue[host(rr.Header().Name)] = append(a.glue[host(rr.Header().Name)], ip)
				ttl.add(rr.Header().Ttl)
			}
		}
	}
	authority := func(t uint16) int {
		return slices.IndexFunc(reply.Ns, func(rr dns.RR) bool { return rr.Header().Rrtype == t })
	}
	soa := authority(dns.TypeSOA)
	switch {
	case !a.empty():
	case reply.Rcode == dns.RcodeSuccess && owner != name && soa < 0:
		// The server did not follow the alias, so the name can have records.
		a.alias = owner
	case reply.Rcode == dns.RcodeSuccess && soa < 0 && authority(dns.TypeNS) >= 0 && !reply.Authoritative:
		// NS records without an SOA record are a referral (RFC 2308, 2.2): the server does not know the name.
		return answer{}, discovery.Classed(discovery.Unavailable, "the server returned a referral instead of an answer")
	default:
		a.bare = reply.Rcode == dns.RcodeSuccess
		ttl = minTTL{}
		if soa >= 0 {
			ttl.add(negativeTTL(reply.Ns[soa]))
		}
	}
	a.ttl = ttl.shortest
	return a, nil
}

// negativeTTL returns how long the result that there are no records is valid (RFC 2308, 5).
func negativeTTL(rr dns.RR) uint32 {
	soa, ok := rr.(*dns.SOA)
	if !ok {
		panic(fmt.Sprintf("dns: a record of type SOA is a %T", rr))
	}
	return min(soa.Hdr.Ttl, soa.Minttl)
}

func (a *answer) add(rr dns.RR) {
	if ip, ok := address(rr); ok {
		a.addrs = append(a.addrs, ip)
	}
	// The target "." means that the service does not exist (RFC 2782).
	if s, ok := rr.(*dns.SRV); ok && s.Target != "." {
		a.srvs = append(a.srvs, service{host(s.Target), s.Port, s.Priority, s.Weight})
	}
}

// follow follows the CNAME records in a response, and returns the name that has the other records.
func follow(rrs []dns.RR, name string) string {
	for range aliasesMax {
		next := ""
		for _, rr := range rrs {
			if c, ok := rr.(*dns.CNAME); ok && strings.EqualFold(c.Hdr.Name, name) {
				next = c.Target
			}
		}
		if next == "" {
			return name
		}
		name = next
	}
	return name
}

func address(rr dns.RR) (netip.Addr, bool) {
	switch rr := rr.(type) {
	case *dns.A:
		ip, ok := netip.AddrFromSlice(rr.A)
		return ip.Unmap(), ok
	case *dns.AAAA:
		ip, ok := netip.AddrFromSlice(rr.AAAA)
		return ip.Unmap(), ok
	default:
		return netip.Addr{}, false
	}
}

func host(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// minTTL is the shortest TTL of several records.
type minTTL struct{ shortest time.Duration }

// add adds a TTL. A TTL of 0 becomes 1 ms, because 0 means unknown in this package.
func (l *minTTL) add(seconds uint32) {
	ttl := max(time.Duration(seconds)*time.Second, time.Millisecond)
	if l.shortest == 0 || ttl < l.shortest {
		l.shortest = ttl
	}
}
