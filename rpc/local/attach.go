package local

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
)

// Attach serves a connection that did not come through the socket, for example one in memory. Its user is the user of this process.
// Attach waits until the server runs. If it returns an error, it has closed the connection.
func (s *Server) Attach(ctx context.Context, raw net.Conn) error {
	c := &conn{Conn: raw, user: User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), Known: true}, open: s.attached.open}
	err := errors.New("the node has too many connections in memory; close the clients that are not needed")
	if c.open.add(c) {
		select {
		case s.attached.conns <- c:
			return nil
		case <-s.attached.closed:
			err = errors.New("the node has stopped")
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	_ = c.Close() // the first error matters
	return err
}

// attached is the listener for the connections of Attach.
type attached struct {
	conns  chan net.Conn
	open   *connections
	closed chan struct{}
	once   sync.Once
}

func newAttached() *attached {
	return &attached{conns: make(chan net.Conn), open: newConnections(connectionsMax), closed: make(chan struct{})}
}

func (a *attached) Accept() (net.Conn, error) {
	select {
	case c := <-a.conns:
		return c, nil
	case <-a.closed:
		return nil, net.ErrClosed
	}
}

func (a *attached) Close() error {
	a.once.Do(func() { close(a.closed) })
	return nil
}

func (a *attached) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }
