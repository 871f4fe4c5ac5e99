package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/quota"
	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/rpc/api"
)

// User is the user and the primary group of the process at the other end of a connection, as the kernel reported them when it connected.
// The process ID is not used, because it is 0 for a process in another container.
type User struct {
	UID, GID uint32
	Known    bool
}

// conn is an accepted connection.
type conn struct {
	net.Conn
	user   User
	denied string // why the user may not use the socket; empty if it may
	excess string // which limit of connections this one exceeds; empty if none
	open   *connections
}

// WriteParts passes sock.WriteParts on.
func (c *conn) WriteParts(parts [][]byte) (int, error) {
	return sock.WriteParts(c.Conn, parts) //nolint:wrapcheck // a net.Conn returns its own errors
}

// Close closes the connection.
func (c *conn) Close() error {
	c.open.remove(c)
	return c.Conn.Close() //nolint:wrapcheck // a net.Conn returns its own errors
}

// connections are the accepted connections of a socket.
type connections struct {
	mu    sync.Mutex // guards the rest
	users *quota.Users
	since map[*conn]time.Time // since when a connection has no request; zero if it has one
}

func newConnections(most int) *connections {
	return &connections{users: quota.New(most), since: map[*conn]time.Time{}}
}

// idleMin is how long a connection must be without a request before it can be closed for a new one.
const idleMin = time.Second

// add counts a connection. If its user has too many, it closes the one that has been without a request for the longest time. Clients keep
// such connections for their next request, and can open a new one for it. add returns false if there is none.
func (cs *connections) add(c *conn) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	now := time.Now()
	if !cs.users.Take(c.user.UID) {
		var idle *conn
		for other, since := range cs.since {
			if other.user.UID == c.user.UID && !since.IsZero() && now.Sub(since) >= idleMin && (idle == nil || since.Before(cs.since[idle])) {
				idle = other
			}
		}
		if idle == nil {
			return false
		}
		delete(cs.since, idle) // the new connection has its place
		_ = idle.Conn.Close()
	}
	cs.since[c] = now
	return true
}

func (cs *connections) remove(c *conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if _, open := cs.since[c]; open {
		delete(cs.since, c)
		cs.users.Give(c.user.UID)
	}
}

// setState is called by the HTTP server when a request begins or ends.
func setState(raw net.Conn, state http.ConnState) {
	c, ok := raw.(*conn)
	if !ok {
		return
	}
	c.open.mu.Lock()
	defer c.open.mu.Unlock()
	if _, open := c.open.since[c]; !open {
		return
	}
	c.open.since[c] = time.Time{}
	if state == http.StateNew || state == http.StateIdle {
		c.open.since[c] = time.Now()
	}
}

// connKey is the key of the connection in the context of a request.
type connKey struct{}

func userOf(ctx context.Context) User {
	if c, ok := ctx.Value(connKey{}).(*conn); ok {
		return c.user
	}
	return User{}
}

// allowed returns an error if the user of the connection may not use the socket, or has too many connections.
func allowed(ctx context.Context) *api.Error {
	switch c, ok := ctx.Value(connKey{}).(*conn); {
	case ok && c.denied != "":
		return api.Errorf(api.NotAllowed, "%s", c.denied)
	case ok && c.excess != "":
		return api.Errorf(api.TooManyApplications, "%s", c.excess)
	default:
		return nil
	}
}

// listener accepts connections up to a limit and finds out which user each one belongs to.
type listener struct {
	*socketFile
	sock  *Socket
	log   *slog.Logger
	count func(why string)
	open  *connections
	// refused are the connections of users that may not use the socket, or have too many. They stay open until the
	// user has read the reason, and do not count against the limit of the others.
	refused *connections
}

func newListener(ctx context.Context, sock *Socket, log *slog.Logger, count func(string)) (*listener, error) {
	if !kernelNamesPeers() {
		if err := sock.withoutPeers(os.Getuid(), log); err != nil {
			return nil, err
		}
	}
	file, err := listen(ctx, sock)
	if err != nil {
		return nil, err
	}
	limit := connectionsLimit()
	return &listener{
		socketFile: file, sock: sock, log: log, count: count,
		open: newConnections(limit), refused: newConnections(min(refusedMax, limit/4+1)),
	}, nil
}

// withoutPeers prepares the socket for a kernel that does not report the user of a connection. It returns an error if access depends on
// the user, with one exception: root can give the socket to a single allowed user, so that the file system admits the same users.
func (s *Socket) withoutPeers(self int, log *slog.Logger) error {
	switch {
	case len(s.AllowedUIDs)+len(s.AllowedGIDs) == 0 && !s.RulesByUser:
		return nil
	case self == 0 && len(s.AllowedUIDs) == 1 && len(s.AllowedGIDs) == 0 && !s.RulesByUser && s.permissions() == 0o666:
		s.owner = &s.AllowedUIDs[0]
		log.Info("the kernel does not report the user of a connection, so the owner and mode of the socket enforce api.allowed_uids", "uid", *s.owner)
		return nil
	default:
		return errors.New("the kernel does not report the user of a connection, which api.allowed_uids, api.allowed_gids and user IDs in api.rules require; " +
			"use api.mode and api.group instead, or update gVisor if you use it")
	}
}

// Accept waits for a connection.
func (l *listener) Accept() (net.Conn, error) {
	for {
		raw, err := sock.Accept(context.Background(), l.AcceptUnix, func(err error, first bool) {
			l.count("accept_failed")
			if first {
				l.log.Warn("accepting connections from applications failed; retrying", "addr", l.path, "err", err)
			}
		})
		if err != nil {
			return nil, err //nolint:wrapcheck // the HTTP server checks the error
		}
		c := &conn{Conn: sock.New(raw), open: l.open}
		if c.user, _ = peerUser(raw); !c.user.Known {
			c.user.UID = math.MaxUint32 // no user has it
		}
		c.denied = l.sock.denied(c.user)
		if c.denied == "" && l.open.add(c) {
			return c, nil
		}
		if c.denied == "" {
			c.excess = describeLimit()
			l.count("too_many_connections")
			l.log.Warn("connection from an application refused", "addr", l.path, "uid", c.user.UID, "why", c.excess)
		}
		c.open = l.refused
		if l.refused.add(c) {
			return c, nil
		}
		if c.denied != "" {
			l.count("too_many_connections")
		}
		_ = raw.Close()
	}
}

// describeLimit returns the reason why a user cannot open another connection, and the remedy.
func describeLimit() string {
	limit := connectionsLimit()
	text := fmt.Sprintf("too many connections to the sidecar: the limit is %d for one user; close unused ones", limit)
	if limit < connectionsMax {
		text += ", or " + sock.DescriptorsFix + " of the sidecar, which gives a quarter of them to one user"
	}
	return text
}

// denied returns why a user may not use the socket, or an empty string if it may.
func (s *Socket) denied(u User) string {
	switch {
	case len(s.AllowedUIDs)+len(s.AllowedGIDs) == 0, s.owner != nil, u.Known && int(u.UID) == os.Getuid():
		return ""
	case !u.Known:
		return "this operating system does not report the user of a connection, which api.allowed_uids and api.allowed_gids require"
	case slices.Contains(s.AllowedUIDs, u.UID), slices.Contains(s.AllowedGIDs, u.GID):
		return ""
	default:
		return fmt.Sprintf("uid %d, gid %d is not allowed to use %s; check api.allowed_uids and api.allowed_gids", u.UID, u.GID, s.Path)
	}
}

// discard reads what a refused client sends, up to 64 KiB. If the connection were closed before the client has written
// its request, the client would report a broken pipe instead of the reason.
func discard(r io.Reader) { _, _ = io.CopyN(io.Discard, r, 64<<10) }
