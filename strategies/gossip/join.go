package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/discovery"
)

const (
	triesMax      = 16 // nodes to contact in one attempt; each can take as long as a connection timeout
	lookupTimeout = 10 * time.Second
	joinGap       = time.Second // minimum time between two attempts

	// laterLookupTimeout applies once the start no longer waits. A name server that is down costs the resolver 5 s for
	// each search domain.
	laterLookupTimeout = 6 * lookupTimeout
)

// keepJoining contacts other nodes and sends the result of each attempt to results. It continues after it has found nodes: it
// contacts the nodes in join that are not known to be alive, because Serf itself does not search for nodes that it never knew, nor
// for the other side of a long network partition.
func (s *session) keepJoining(ctx context.Context, results chan<- error) {
	var snapshot []netip.AddrPort
	if s.cfg.SnapshotFile != "" {
		var err error
		if snapshot, err = loadSnapshot(s.cfg.SnapshotFile); err != nil {
			s.log.Warn("gossip: cannot read snapshot_file", "why", err)
		}
	}
	var backoff discovery.Backoff
	for timeout := lookupTimeout; ; timeout = laterLookupTimeout {
		err := s.join(ctx, snapshot, timeout)
		wait := discovery.Jitter(s.cfg.RejoinEvery)
		if err != nil {
			s.library.count(countFailedJoins)
			wait = min(backoff.Next(), wait)
		}
		select {
		case <-ctx.Done():
			return
		case results <- err:
		}
		gap, timer := time.After(min(joinGap, wait)), time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-s.joinNow:
			select {
			case <-ctx.Done():
			case <-gap:
			}
		}
		timer.Stop()
	}
}

// join contacts nodes until one responds. It returns an error if this node knows no other node although it should.
func (s *session) join(ctx context.Context, snapshot []netip.AddrPort, lookupFor time.Duration) error {
	configured, err := s.resolve(ctx, lookupFor)
	s.noteFellows()
	isSeed := slices.ContainsFunc(configured, s.isSelf)
	alone := s.alone()
	targets := s.withoutLive(slices.Clone(configured))
	if alone {
		targets = append(targets, s.remembered(snapshot)...)
	}
	targets = targets[:min(len(targets), triesMax)]
	for _, to := range targets {
		if ctx.Err() != nil {
			return nil //nolint:nilerr // its end was requested
		}
		failed := s.contact(to)
		if failed == nil {
			return nil
		}
		// The name of a seed often has more addresses than the one on which it listens.
		mayBeSelf := isSeed && slices.Contains(configured, to) && isLocal(to.Addr())
		if !mayBeSelf || !isUnanswered(failed) {
			err = fmt.Errorf("last error, from %s: %s", to, explain(failed))
		}
	}
	if err == nil || !alone {
		return nil
	}
	if len(targets) == 0 {
		return fmt.Errorf("gossip: %w", err)
	}
	class := discovery.Unavailable
	if strings.Contains(err.Error(), "could decrypt") {
		class = discovery.Auth
	}
	return discovery.Classed(class, "gossip: no node responded (tried %d); %w", len(targets), err)
}

// contact exchanges the members with the node at an address. It avoids Serf.Join, which holds a lock while it dials, so
// that one silent address would delay all other attempts. Serf reconnects in the same way. Its Join only adds rules for
// events and for names that are used again, and this package has neither.
func (s *session) contact(to netip.AddrPort) error {
	if _, err := s.serf.Memberlist().Join([]string{to.String()}); err != nil {
		return err
	}
	s.library.count(countJoins)
	s.log.Info("gossip: joined", "addr", to.String(), "members", s.serf.Memberlist().NumMembers())
	return nil
}

// isUnanswered reports whether no connection was opened. The library keeps only the text of that error.
func isUnanswered(err error) bool { return strings.Contains(err.Error(), "dial tcp") }

// explain returns an error of the library on one line, with the usual cause if the other node closed the connection.
func explain(err error) string {
	text := strings.TrimPrefix(strings.Join(strings.Fields(err.Error()), " "), "1 error occurred: * ")
	wasReset := strings.Contains(text, "reset by peer") || strings.Contains(text, "broken pipe")
	if strings.HasSuffix(text, "EOF") || wasReset {
		text += "; join needs the gossip port (bind, 7946 by default), not the port of listen; " +
			"if it has that, check that both nodes have the same cluster name and the same keys"
	}
	return text
}

// resolve returns the IP addresses of the nodes in join. If a name cannot be resolved, it returns the others and an error.
// The node chooses its own address by the routes to them.
func (g *Gossip) resolve(ctx context.Context, timeout time.Duration) ([]netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found := make([][]netip.AddrPort, len(g.cfg.Join))
	failed := make([]error, len(g.cfg.Join))
	var lookups sync.WaitGroup
	for i, entry := range g.cfg.Join { // all at once, or slow names would use up the time of the others
		lookups.Go(func() { found[i], failed[i] = g.lookUp(ctx, entry) })
	}
	lookups.Wait()
	g.mu.Lock()
	for i, addrs := range found {
		if len(addrs) > 0 { // the name of a container disappears while it restarts
			g.seeds[i] = addrs
		}
	}
	g.mu.Unlock()
	addrs := slices.Concat(found...)
	if g.self.Toward != nil && len(addrs) > 0 {
		g.self.Toward(addrs)
	}
	return addrs, errors.Join(failed...)
}

// lookUp returns the addresses of an entry of join.
func lookUp(ctx context.Context, entry string) (addrs []netip.AddrPort, err error) {
	host, portText, err := net.SplitHostPort(entry)
	if err != nil {
		panic(err) // Validate has parsed it
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		panic(err) // the same
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // also accepts an IP address
	for _, ip := range ips {
		addrs = append(addrs, netip.AddrPortFrom(ip.Unmap(), uint16(port)))
	}
	return addrs, err
}

// liveAddrs returns the gossip addresses of the live members.
func liveAddrs(members []serf.Member) map[netip.AddrPort]bool {
	live := map[netip.AddrPort]bool{}
	for _, m := range members {
		if addr, ok := gossipAddr(m); ok && m.Status == serf.StatusAlive && !hasLeft(m) {
			live[addr] = true
		}
	}
	return live
}

// withoutLive returns the addresses that are not those of live members, in a random order.
func (s *session) withoutLive(addrs []netip.AddrPort) []netip.AddrPort {
	live := liveAddrs(s.serf.Members())
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return live[a] || s.isSelf(a) })
	shuffle(addrs)
	return addrs
}

// remembered returns the addresses of failed members and of the snapshot, in a random order.
func (s *session) remembered(snapshot []netip.AddrPort) []netip.AddrPort {
	addrs := slices.Clone(snapshot)
	for _, m := range s.serf.Members() {
		if addr, ok := gossipAddr(m); ok && m.Status == serf.StatusFailed && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	addrs = slices.DeleteFunc(addrs, s.isSelf)
	shuffle(addrs)
	return addrs
}

func shuffle(list []netip.AddrPort) {
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
}

// isSelf reports whether an address leads to this node.
func (s *session) isSelf(a netip.AddrPort) bool {
	return a == s.transport.advertised || standsFor(a, s.transport.bound())
}

// standsFor reports whether an address stands for the node that listens on bound. Other nodes of the machine can have
// the same port on other addresses. An address of the other IP version is none of them, but comes from a name such as
// localhost.
func standsFor(a, bound netip.AddrPort) bool {
	switch ip := bound.Addr(); {
	case a.Port() != bound.Port():
		return false
	case !ip.IsUnspecified() && ip.Is4() == a.Addr().Is4():
		return a == bound
	default:
		return isLocal(a.Addr())
	}
}

// isLocal reports whether an address belongs to this machine.
func isLocal(ip netip.Addr) bool {
	if ip.IsLoopback() { // the interface lists only one of them
		return true
	}
	local, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(local, func(l net.Addr) bool {
		n, ok := l.(*net.IPNet)
		return ok && n.IP.Equal(ip.AsSlice())
	})
}
