package discovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	nameTimeout  = 5 * time.Second // how long a round waits for one host name
	namesAtATime = 16
)

// Lookup returns the IP addresses of a host name. A name with a final dot is absolute.
type Lookup func(ctx context.Context, host string) ([]netip.Addr, error)

// Entry is an address in a list. Its host can be a name.
type Entry struct {
	Addr   string // "host:port"
	Labels map[string]string

	// Absolute means that the list had the name with a final dot, which Addr may lack. The name is then looked up with
	// the dot, and without it only if that is not found.
	Absolute bool
}

// Names resolves the host names in lists of addresses, and remembers the last addresses of each name. It is not safe for
// concurrent use.
type Names struct {
	lookup Lookup
	known  map[string][]netip.Addr
	silent map[string]*hostName // at most silentMax
}

// NewNames returns Names that use lookup, or the resolver of the operating system if lookup is nil.
func NewNames(lookup Lookup) *Names {
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	return &Names{lookup: lookup, known: map[string][]netip.Addr{}}
}

// Round resolves the entries and returns the result of the query that found them. complete means that the entries list all
// nodes. A name that cannot be resolved keeps its last addresses, see [Complete.LookupErr].
func (n *Names) Round(ctx context.Context, entries []Entry, complete bool) Round {
	cands, err := n.Candidates(ctx, entries)
	switch isEmpty := err != nil && len(cands) == 0; {
	case isEmpty && complete:
		return Round{Err: &unresolvedError{err, n.hosts(entries)}}
	case isEmpty:
		return Round{Err: err}
	case !complete:
		return Round{Seen: Partial{Candidates: cands}, Err: err}
	}
	list := Complete{Candidates: cands, LookupErr: err, Hosts: n.hosts(entries)}
	for _, h := range list.Hosts {
		if len(h.Keys) == 0 {
			list.Unresolved++
		}
	}
	return Round{Seen: list, Err: err}
}

// hosts returns the different entries whose hosts are names.
func (n *Names) hosts(entries []Entry) (hosts []HostEntry) {
	if len(n.known) == 0 {
		return nil
	}
	seen := map[string]bool{}
	for _, e := range entries {
		host, port, isName := splitName(e.Addr)
		h := HostEntry{Name: net.JoinHostPort(host, port), Labels: e.Labels}
		if !isName || seen[h.Name] {
			continue
		}
		seen[h.Name] = true
		for _, ip := range n.known[host] {
			h.Keys = append(h.Keys, net.JoinHostPort(ip.Unmap().String(), port))
		}
		slices.Sort(h.Keys)
		h.Keys = slices.Compact(h.Keys)
		hosts = append(hosts, h)
	}
	return hosts
}

// Candidates returns one candidate for each IP address of the entries. Its key is the address; if the address comes from a host
// name, its Host is that name. If a name cannot be resolved, Candidates returns an error and uses the last addresses of the
// name. Slow lookups go on in the background until ctx ends, so ctx should outlast the call.
func (n *Names) Candidates(ctx context.Context, entries []Entry) ([]Candidate, error) {
	failed := n.resolve(ctx, entries)
	cands := slices.Grow([]Candidate(nil), len(entries))
	seen := make(map[string]bool, len(entries))
	add := func(addr, host string, e Entry) {
		if !seen[addr] {
			seen[addr] = true
			cands = append(cands, Candidate{Key: addr, Addrs: []string{addr}, Host: host, Labels: e.Labels})
		}
	}
	var firstErr error
	for _, e := range entries {
		host, port, isName := splitName(e.Addr)
		if !isName {
			if addr, err := ParseAddr(e.Addr); err == nil {
				add(addr, "", e)
			}
			continue
		}
		if err := failed[host]; err != nil && firstErr == nil {
			firstErr = fmt.Errorf("resolve %s: %w", host, err)
		}
		for _, ip := range n.known[host] {
			add(net.JoinHostPort(ip.Unmap().String(), port), host, e)
		}
	}
	return cands, firstErr
}

// splitName splits an address if it is valid and its host is a name.
func splitName(addr string) (host, port string, isName bool) {
	if _, err := netip.ParseAddrPort(addr); err == nil { // far cheaper, which matters in long lists
		return "", "", false
	}
	addr, err := ParseAddr(addr)
	if err != nil {
		return "", "", false
	}
	host, port, _ = net.SplitHostPort(addr)
	_, err = netip.ParseAddr(host)
	return host, port, err != nil
}

// resolve updates the addresses of all names in entries, and forgets other names. It returns the errors by name.
func (n *Names) resolve(ctx context.Context, entries []Entry) map[string]error {
	known := map[string][]netip.Addr{}
	absolute := map[string]bool{}
	for _, e := range entries {
		if host, _, isName := splitName(e.Addr); isName {
			known[host] = n.known[host]
			absolute[host] = absolute[host] || e.Absolute || IsAbsolute(e.Addr)
		}
	}
	n.known = known

	var mu sync.Mutex // guards failed, found and silent
	failed, found := map[string]error{}, map[string][]netip.Addr{}
	silent := map[string]*hostName{}
	var group errgroup.Group
	group.SetLimit(namesAtATime)
	for host := range known {
		group.Go(func() error {
			name := cmp.Or(n.silent[host], &hostName{})
			r := name.resolve(ctx, func() resolved { return n.resolveOne(ctx, host, absolute[host]) })
			mu.Lock()
			defer mu.Unlock()
			if r.err == nil {
				found[host] = r.ips
			} else {
				failed[host] = r.err
			}
			if r.isSlow && len(silent) < silentMax {
				silent[host] = name
			}
			return nil
		})
	}
	_ = group.Wait() // the errors are in failed
	maps.Copy(n.known, found)
	n.silent = silent
	return failed
}

func (n *Names) resolveOne(ctx context.Context, host string, isAbsolute bool) resolved {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	began := time.Now()
	ips, err := n.addresses(ctx, host, isAbsolute)
	hasTimedOut := err != nil && ClassOf(err) == Timeout
	return resolved{ips: ips, err: err, isSlow: hasTimedOut || time.Since(began) >= nameTimeout}
}

func (n *Names) addresses(ctx context.Context, host string, isAbsolute bool) ([]netip.Addr, error) {
	if isAbsolute {
		// After any other error, a search domain must not stand in, because it can have a wildcard record.
		if ips, err := n.addresses(ctx, host+".", false); ClassOf(err) != NotFound {
			return ips, err
		}
	}
	ips, err := n.lookup(ctx, host)
	if err == nil && len(ips) == 0 {
		err = Classed(NotFound, "no such host")
	}
	return ips, err
}
