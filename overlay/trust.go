package overlay

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// credentials is what a peer has proved in a handshake.
type credentials struct {
	name   string
	addr   netip.Addr          // the other end of the connection
	chain  []*x509.Certificate // beginning with the certificate of the peer
	server bool                // the peer has accepted the connection
}

// denyList has the nodes that this node does not connect to.
type denyList struct {
	names    []string
	networks []netip.Prefix
}

var errDenied = errors.New("this node's configuration lists the other node in security.deny")

// Deny replaces the list of nodes that this node does not connect to. An item is the name of a node, an IP address or a
// network (CIDR). Links to these nodes end. Other nodes do not get the list.
func (o *Overlay) Deny(list []string) {
	deny := &denyList{names: list}
	for _, item := range list {
		if p, err := netip.ParsePrefix(item); err == nil {
			deny.networks = append(deny.networks, p)
		} else if a, err := netip.ParseAddr(item); err == nil {
			deny.networks = append(deny.networks, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	o.deny.Store(deny)
}

// denies reports whether the list has the name of a peer, the other end of its connection, or an address that it
// advertises. A machine with several addresses can connect from one that the member list does not show.
func (o *Overlay) denies(c *credentials, who protocol.PeerInfo) bool {
	deny := o.deny.Load()
	if len(deny.names) == 0 {
		return false
	}
	return slices.Contains(deny.names, c.name) || deny.hasIP(c.addr) || deny.hasAdvertised(o.addrsOf(who))
}

func (d *denyList) hasIP(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(d.networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// hasAdvertised reports whether the list names one of a node's addresses, or its networks contain all of them. A node
// that only has a second address in a denied network, such as a container bridge, is not meant.
func (d *denyList) hasAdvertised(addrs []string) bool {
	inNetworks := 0
	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr) // an invalid address has no host
		ip, _ := netip.ParseAddr(host)        // a host name is compared as text, and never resolved
		isNamed := slices.Contains(d.names, addr) || (host != "" && slices.Contains(d.names, host))
		if isNamed || slices.Contains(d.networks, netip.PrefixFrom(ip, ip.BitLen())) {
			return true
		}
		if d.hasIP(ip) {
			inNetworks++
		}
	}
	return inNetworks > 0 && inNetworks == len(addrs)
}

// addrsOf returns the addresses of a peer in the member list or, if it is not there, those of its handshake.
func (o *Overlay) addrsOf(who protocol.PeerInfo) []string {
	if m := o.Roster().Get(who.ID); m != nil {
		return m.Entry.Addrs
	}
	return who.Addrs
}

// accepts returns an error if a peer with these credentials could not connect now.
func (o *Overlay) accepts(c *credentials, who protocol.PeerInfo) error {
	if o.denies(c, who) {
		return errDenied
	}
	if err := o.keys.Check(c.chain, c.server); err != nil {
		return err //nolint:wrapcheck // it describes itself
	}
	return o.keys.CheckName(c.chain[0], c.name) //nolint:wrapcheck // as above
}

const (
	// trustEvery is the interval at which changes of keys, certificates and the deny list are noticed.
	trustEvery = time.Second
	// renewMax limits the peers that are asked for a new certificate at the same time.
	renewMax = 64
)

// followTrust ends links to nodes that are not accepted any more, until ctx ends.
func (o *Overlay) followTrust(ctx context.Context) {
	type trust struct {
		own  *tls.Certificate // another one after each change of the keys
		deny *denyList
	}
	current := func() (t trust) {
		t.own, _ = o.keys.Own() // the handshakes report the error
		t.deny = o.deny.Load()
		return t
	}
	for last := current(); ; {
		select {
		case <-ctx.Done():
			return
		case <-beat.Next(ctx, trustEvery):
		}
		now := current()
		o.checkLinks(ctx, now != last)
		last = now
	}
}

// checkLinks checks the peers whose certificates have expired or, if the accepted certificates have changed, all peers.
func (o *Overlay) checkLinks(ctx context.Context, changed bool) {
	var checks errgroup.Group
	checks.SetLimit(renewMax)
	for _, l := range o.table.all() {
		c := o.table.credentials(l.ID)
		switch {
		case c.chain == nil: // it has ended
		case o.denies(&c, l.Peer):
			o.expel(l, errDenied)
		case changed:
			checks.Go(func() error { o.checkLink(ctx, l); return nil })
		case time.Now().After(keys.Expiry(c.chain)):
			checks.Go(func() error { o.checkExpired(ctx, l, c); return nil })
		}
	}
	_ = checks.Wait() // there are no errors
}

// checkExpired checks a peer that has shown a certificate which has expired. If its chain is valid without that one, as
// with an old cross-signature, the node forgets the certificate and needs no handshake.
func (o *Overlay) checkExpired(ctx context.Context, l *link.Link, c credentials) {
	leaf := c.chain[0]
	c.chain = slices.DeleteFunc(slices.Clone(c.chain), func(cert *x509.Certificate) bool {
		return cert != leaf && time.Now().After(cert.NotAfter)
	})
	if o.keys.Check(c.chain, c.server) != nil {
		o.checkLink(ctx, l)
		return
	}
	o.table.renew(l.Peer.ID, c)
}

// checkLink opens a short connection to a peer, in which both nodes show their current certificates. So the links stay open while the
// keys of the cluster are changed. If the peer shows no certificate that this node accepts, the link ends.
func (o *Overlay) checkLink(ctx context.Context, l *link.Link) {
	dialing, cancel := context.WithTimeout(ctx, o.cfg.Limits.Handshake)
	defer cancel()
	for _, addr := range o.addrsOf(l.Peer) {
		g, err := o.connect(dialing, addr, role{dialed: true, kind: protocol.LinkProbe, expect: l.Peer.ID})
		if err == nil {
			_ = g.conn.CloseWrite()
			g.conn.Close(false)
			break
		}
	}
	c := o.table.credentials(l.ID) // the peer may also have connected to this node
	if c.chain == nil || ctx.Err() != nil {
		return
	}
	if err := o.accepts(&c, l.Peer); err != nil {
		o.expel(l, err)
	}
}

// expel ends a link like a broken connection, so that this node soon checks whether it still reaches the member.
func (o *Overlay) expel(l *link.Link, err error) {
	o.log.Warn("link closed: the peer is no longer accepted", "peer", l.Peer.Name, "addr", l.Addr, "err", err)
	l.Break()
}
