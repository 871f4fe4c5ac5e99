package discovery

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Limits of a candidate.
const (
	keyMax    = 512
	addrsMax  = 16
	labelsMax = 32
	hostMax   = 253 // RFC 1035, 2.3.4, without the dots at the ends
)

// ParseAddr checks an address ("host:port") and returns its canonical form, so that equal addresses are equal strings: IPv4
// addresses are not mapped to IPv6, and host names are in lower case without a dot at the end.
func ParseAddr(s string) (string, error) {
	host, portText, err := net.SplitHostPort(s)
	if err != nil {
		return "", fmt.Errorf("address %q: must be host:port, "+
			"such as 10.0.0.1:%[2]d, [fd00::1]:%[2]d or db-0.example:%[2]d", s, DefaultPort)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 {
		return "", fmt.Errorf("address %q: port must be between 1 and 65535, not %q", s, portText)
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		if ip = ip.Unmap(); ip.IsUnspecified() || ip.IsMulticast() {
			return "", fmt.Errorf("address %q: nodes cannot connect to %s", s, ip)
		}
		return netip.AddrPortFrom(ip, uint16(port)).String(), nil
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	if err := checkHost(name); err != nil {
		return "", fmt.Errorf("address %q: %w", s, err)
	}
	addr := net.JoinHostPort(name, portText)
	if name != host {
		return ParseAddr(addr) // without its dot, it can be an IP address
	}
	return addr, nil
}

// WithPort adds the port to an address without one: 10.0.0.1, fd00::1, [fd00::1] or a host name. It returns any other
// text unchanged, for [ParseAddr] to judge.
func WithPort(s string, port int) string {
	bare := strings.TrimSuffix(strings.TrimPrefix(s, "["), "]")
	_, err := netip.ParseAddr(bare)
	isName := s != "" && !strings.ContainsAny(s, ":[]")
	if err == nil || isName {
		return net.JoinHostPort(bare, strconv.Itoa(port))
	}
	return s
}

// IsAbsolute reports whether the host of an address ("host:port") ends with a dot, which [ParseAddr] removes.
func IsAbsolute(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && strings.HasSuffix(host, ".")
}

func checkHost(name string) error {
	if name == "" || len(name) > hostMax {
		return errors.New("host name is empty or longer than 253 bytes")
	}
	for label := range strings.SplitSeq(name, ".") {
		if label == "" || len(label) > 63 {
			return fmt.Errorf("host name %q has an empty or too long part", name)
		}
	}
	// RFC 952 does not allow underscores, but they are in use.
	if i := strings.IndexFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '.' && r != '_'
	}); i >= 0 {
		return fmt.Errorf("host name %q must not contain %q", name, name[i:i+1])
	}
	return nil
}

// normalize returns a copy of c with canonical, distinct addresses, or an error if c cannot be used.
func (c Candidate) normalize() (Candidate, error) {
	if c.Key == "" || len(c.Key) > keyMax {
		return c, fmt.Errorf("key is empty or longer than %d bytes", keyMax)
	}
	var addrs []string
	var firstErr error
	for _, a := range c.Addrs {
		addr, err := ParseAddr(a)
		if err != nil && firstErr == nil {
			firstErr = err
		}
		if err == nil && !slices.Contains(addrs, addr) && len(addrs) < addrsMax {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		if firstErr == nil {
			firstErr = errors.New("the node has no address")
		}
		return c, firstErr
	}
	c.Addrs = addrs
	if len(c.Labels) > labelsMax {
		zone, ok := c.Labels[LabelZone]
		c.Labels = map[string]string{}
		if ok {
			c.Labels[LabelZone] = zone
		}
	}
	return c, nil
}
