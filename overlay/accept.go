package overlay

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// accept accepts connections until the listener is closed.
func (o *Overlay) accept(ctx context.Context) {
	if !o.AwaitAddress(ctx) { // no node could connect to a member without an address
		return
	}
	for {
		c, err := sock.Accept(ctx, o.listener.Accept, func(err error, first bool) {
			o.acceptErrors.Add(1)
			if first {
				o.log.Warn("accepting connections failed; retrying", "err", err)
			}
		})
		if err != nil {
			return
		}
		o.accepted(ctx, o.wrapTCP(c))
	}
}

// accepted starts the handshake of an accepted connection, or rejects it.
func (o *Overlay) accepted(ctx context.Context, c *tcpConn) {
	v := &pendingConn{conn: c, from: source(c.RemoteAddr()), since: time.Now()}
	replaced, ok := o.pending.add(v)
	if replaced != nil {
		replaced.conn.close(true)
	}
	if !ok {
		o.rejected(c, reject(tooManyHandshakes, errors.New("too many handshakes in progress; tuning.handshakes_max sets the limit")))
		c.close(true)
		return
	}
	o.panics.Go(&o.wg, func() {
		err := o.serveHandshake(ctx, v)
		if !o.pending.remove(v) && v.handshaking {
			err = reject(tooManyHandshakes, errors.New("closed before its handshake was complete, to make room for others"))
		}
		if err != nil {
			o.rejected(c, err)
		}
	})
}

// serveHandshake performs the handshake of an incoming connection and starts its link. Before the client has begun a
// TLS handshake, the connection uses no resources except a goroutine.
func (o *Overlay) serveHandshake(ctx context.Context, v *pendingConn) error {
	deadline := time.Now().Add(o.cfg.Limits.Handshake)
	head, err := firstBytes(v.conn, deadline)
	if !o.pending.startHandshake(v) {
		return reject(noData, errors.New("connection closed: it had sent no data, and a newer connection needed its place"))
	}
	if err != nil {
		v.conn.close(true)
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	v.conn.head = head
	if err := v.conn.tune(&o.cfg.Limits, o.beat); err != nil {
		v.conn.close(true)
		return reject(closedEarly, err)
	}
	var l *link.Link
	addr := v.conn.RemoteAddr().String()
	v.conn.turn = turn{token: o.computing}
	g, err := o.handshake(ctx, v.conn, role{admit: func(g *established) (err error) {
		l, err = o.admit(g, addr)
		return err
	}})
	v.conn.turn.end()
	v.conn.turn = turn{}
	if err != nil {
		if l != nil {
			o.table.remove(l)
		}
		return err
	}
	if g.hello.Kind == protocol.LinkLane {
		return o.acceptLane(g)
	}
	o.linkUp(l, g, protocol.LinkUp{})
	return nil
}

// tlsHead is the number of bytes to read before TLS: the header of a TLS record (RFC 8446, section 5.1).
const tlsHead = 5

// firstBytes reads the header of the first TLS record. If it is not the beginning of a TLS handshake, it returns an error.
func firstBytes(c *tcpConn, deadline time.Time) ([]byte, error) {
	_ = c.SetReadDeadline(deadline)
	head := make([]byte, tlsHead)
	n, err := io.ReadFull(c, head)
	switch {
	case n == 0 && errors.Is(err, os.ErrDeadlineExceeded):
		return nil, &rejection{why: noData, err: errors.New("the other side sent no data before the handshake timeout")}
	case n == 0 && err != nil:
		return nil, &rejection{why: closedEarly, err: err}
	case head[0] != 0x16 || n > 1 && head[1] != 3: // not a TLS handshake record
		return nil, reject(notTLS, errors.New("the other side did not start a TLS handshake"))
	case err != nil:
		return nil, reject(handshakeTimeout, err)
	}
	return head, nil
}

// admit returns the new link of a client, if there is room for it. An additional connection (lane) needs no new link.
func (o *Overlay) admit(g *established, addr string) (*link.Link, error) {
	if g.hello.Kind == protocol.LinkLane {
		if o.table.laneOf(g.hello.Self.ID, g.hello.Lane) == nil {
			return nil, reject(noMainConnection, errors.New("the main connection of this additional connection does not exist"))
		}
		return nil, nil //nolint:nilnil // a lane belongs to an existing link
	}
	l := o.newLink(g, addr)
	if !o.table.add(l, g.credentials(false)) {
		return nil, reject(tooManyLinks, errors.New("too many open links; tuning.links_max sets the limit"))
	}
	return l, nil
}

// acceptLane adds an incoming connection to the link that it belongs to.
func (o *Overlay) acceptLane(g *established) error {
	l := o.table.laneOf(g.hello.Self.ID, g.hello.Lane)
	if l == nil || !l.AddLane(g.conn, g.in) {
		g.conn.Close(true)
		return reject(noMainConnection, errors.New("the main connection is closed or has the maximum number of additional connections"))
	}
	return nil
}

// rejected counts and logs a rejected connection.
func (o *Overlay) rejected(c *tcpConn, err error) {
	var r *rejection
	if !errors.As(err, &r) {
		r = &rejection{why: tlsFailed, err: err}
	}
	o.rejections[r.why].Add(1)
	if r.why == connectedToSelf { // this is how a node finds itself in a list
		return
	}
	switch cause := causeOf(r); cause {
	case CauseKey, CauseCertificate, CauseOurs, CauseUsage, CauseOurUsage, CauseCluster, CauseVersion, CauseName:
		o.foreign.Add("", c.RemoteAddr().String(), string(cause))
	default: // not a node, or one that this node accepts at another time
	}
	o.log.Warn("incoming connection rejected", "addr", c.RemoteAddr().String(), "why", r.why.String(), "err", r.err)
}
