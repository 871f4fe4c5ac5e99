package overlay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// dial connects to a node as the core requests it, and reports exactly one result.
func (o *Overlay) dial(d protocol.Dial) {
	if o.refuseStranger(&d) {
		o.dialFailed(protocol.DialFailed{Tag: d.Tag, Why: protocol.DialLocal})
		return
	}
	select {
	case o.dialing <- struct{}{}:
	default:
		o.dialFailed(protocol.DialFailed{Tag: d.Tag, Why: protocol.DialLocal})
		return
	}
	o.panics.Go(&o.wg, func() {
		defer func() { <-o.dialing }()
		ctx, cancel := context.WithTimeout(o.running, d.Timeout)
		defer cancel()
		failed := protocol.DialFailed{Tag: d.Tag, Why: protocol.DialNoAddress}
		for i, addr := range d.Addrs {
			err := o.dialOne(ctx, &d, addr, len(d.Addrs)-i)
			if err == nil {
				return
			}
			why, who := dialWhy(err)
			if o.running.Err() != nil {
				why = protocol.DialLocal
			}
			failed = weaker(failed, protocol.DialFailed{Tag: d.Tag, Why: why, Addr: addr, Peer: who})
			o.dialed(addr, who, why, err)
			o.logFailedDial(&d, addr, why, err)
			if ctx.Err() != nil {
				break
			}
		}
		o.dialFailed(failed)
	})
}

// logFailedDial logs a warning if an operator must correct something: a process replied at the address that does not accept this node.
// Other failures are usual, because nodes end. If this node is alone because of them, the checks of its health report them.
func (o *Overlay) logFailedDial(d *protocol.Dial, addr string, why protocol.DialWhy, err error) {
	if errors.Is(err, errNotAllowed) {
		o.log.Warn("address of a member ignored", "peer", o.Roster().NameOf(d.Expect), "addr", addr, "err", err)
		return
	}
	if sock.OutOfDescriptors(err) {
		o.log.Warn("cannot connect to other nodes: no file descriptor is free", "fix", sock.DescriptorsFix)
		return
	}
	cause, fromDiscovery := causeOf(err), d.Expect.IsZero()
	expected := why == protocol.DialSelf || why == protocol.DialOtherNode || why == protocol.DialLocal
	if !expected && cause.Replied() && (fromDiscovery || cause != CauseService) {
		o.log.Warn("cannot connect to the node at this address", "addr", addr, "why", cause.Text(), "fix", cause.Remedy(), "err", err)
		return
	}
	o.log.Debug("dial failed", "addr", addr, "why", why.String(), "err", err)
}

// dialed reports the result of a connection attempt to Config.Dialed.
func (o *Overlay) dialed(addr string, who peer.ID, why protocol.DialWhy, err error) {
	switch {
	case o.cfg.Dialed == nil || why == protocol.DialLocal:
	case err == nil || why == protocol.DialOtherNode:
		o.cfg.Dialed(addr, who, nil)
	case why == protocol.DialSelf:
		o.cfg.Dialed(addr, o.me.ID, nil)
	default:
		o.cfg.Dialed(addr, peer.ID{}, &DialError{causeOf(err), err})
	}
}

// weaker combines the results of two addresses of one node. Two results are evidence that the node has ended: the port
// is closed, or another node uses the address. If the other address did not reply, this is not certain, and the
// combined result is the weaker one.
func weaker(a, b protocol.DialFailed) protocol.DialFailed {
	certain := func(w protocol.DialWhy) bool { return w == protocol.DialRefused || w == protocol.DialOtherNode }
	if a.Why != protocol.DialNoAddress && !certain(a.Why) && certain(b.Why) {
		a.Addr = b.Addr
		return a
	}
	return b
}

// dialFailed counts a failed dial and reports it to the core.
func (o *Overlay) dialFailed(f protocol.DialFailed) {
	o.dials.add(DialCount{protocol.DialOwner(f.Tag).String(), f.Why.String()})
	o.inbox.Post(f)
}

// dialOne tries one address. left is the number of addresses that share the remaining time.
func (o *Overlay) dialOne(ctx context.Context, d *protocol.Dial, addr string, left int) error {
	if deadline, ok := ctx.Deadline(); ok && left > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(left))
		defer cancel()
	}
	if !d.Expect.IsZero() && o.faults.cuts(o.Roster().NameOf(d.Expect)) {
		return reject(faultInjected, errors.New("blocked by fault injection"))
	}
	var l *link.Link
	as := role{dialed: true, kind: d.Kind, expect: d.Expect, isPatient: d.IsPatient}
	as.admit = func(g *established) error {
		g.hello.Kind = d.Kind
		if l = o.newLink(g, addr); !o.table.add(l, g.credentials(true)) {
			l = nil
			return reject(tooManyLinks, errors.New("this node has too many open links; tuning.links_max sets the limit"))
		}
		return nil
	}
	g, err := o.connect(ctx, addr, as)
	if err != nil {
		if l != nil {
			o.table.remove(l)
		}
		return err
	}
	o.dials.add(DialCount{d.Owner.String(), "up"})
	o.dialed(addr, l.Peer.ID, 0, nil)
	o.linkUp(l, g, protocol.LinkUp{Dialed: true, Tag: d.Tag})
	return nil
}

// connect opens a connection to an address and performs the handshake.
func (o *Overlay) connect(ctx context.Context, addr string, as role) (*established, error) {
	c, err := o.open(ctx, addr, !as.expect.IsZero())
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	below := o.wrapTCP(c)
	if err := below.tune(&o.cfg.Limits, o.beat); err != nil {
		below.close(true)
		return nil, err
	}
	if end, _ := ctx.Deadline(); as.isPatient && time.Until(end) < o.cfg.Limits.Handshake {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(o.running, o.cfg.Limits.Handshake)
		defer cancel()
	}
	return o.handshake(ctx, below, as)
}

// open opens a connection. named is true if the address comes from a member, and not from discovery.
func (o *Overlay) open(ctx context.Context, addr string, named bool) (net.Conn, error) {
	if dial := o.cfg.Network.Dial; dial != nil {
		if named {
			if err := o.checkNamed(ctx, "tcp", addr, nil); err != nil {
				return nil, err
			}
		}
		return dial(ctx, addr)
	}
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	if named {
		dialer.ControlContext = o.checkNamed
	}
	return dialer.DialContext(ctx, "tcp", addr)
}

// wrapTCP returns the lower layer of a new connection.
func (o *Overlay) wrapTCP(c net.Conn) *tcpConn {
	return &tcpConn{Conn: c, sock: sock.New(c), stall: o.cfg.Limits.Link.WriteStall, in: &o.bytesIn, out: &o.bytesOut}
}

// OpenLane opens an additional connection to the peer of a link. It implements link.Host.
func (h host) OpenLane(l *link.Link) (link.Conn, *link.Frames, error) {
	ctx, cancel := context.WithTimeout(h.o.running, laneTimeout)
	defer cancel()
	err := errors.New("the peer announced no address")
	for _, addr := range l.Peer.Addrs {
		var g *established
		g, err = h.o.connect(ctx, addr, role{dialed: true, kind: protocol.LinkLane, lane: l.ID, expect: l.Peer.ID})
		if err == nil {
			return g.conn, g.in, nil
		}
	}
	return nil, nil, err
}

// laneTimeout limits the time to open an additional connection. Meanwhile, the first large message of the link waits.
const laneTimeout = time.Second

// checkPeer returns an error if the peer is another node than expected. A zero ID accepts every node.
func checkPeer(g *established, expected peer.ID) error {
	if got := g.hello.Self.ID; !expected.IsZero() && got != expected {
		return &rejection{why: unexpectedNode, id: got, err: fmt.Errorf("node %s is at this address, expected node %s", got.Short(), expected.Short())}
	}
	return nil
}
