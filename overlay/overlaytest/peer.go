package overlaytest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// Identity is the identity of a hostile peer in its handshake.
type Identity struct {
	Cluster string
	Keys    keys.Source // proves that it is a member
	Name    string
	Addrs   []string // where others can dial it
	node    *keys.Node
}

// NewIdentity returns the identity of a member of a cluster with a shared key.
func NewIdentity(cluster string, key keys.Key, name string) (Identity, error) {
	source, err := keys.FromKeys(cluster, key)
	if err != nil {
		return Identity{}, fmt.Errorf("derive the certificate: %w", err)
	}
	node, err := keys.NewNode()
	if err != nil {
		return Identity{}, fmt.Errorf("make a node ID: %w", err)
	}
	return Identity{Cluster: cluster, Keys: source, Name: name, node: node}, nil
}

// Info returns the identity for messages.
func (i *Identity) Info() protocol.PeerInfo {
	return protocol.PeerInfo{ID: i.node.ID, Name: i.Name, Addrs: i.Addrs, Incarnation: uint64(time.Now().UnixMilli())}
}

// Sign signs a statement.
func (i *Identity) Sign(s protocol.Statement) { wire.Sign(s, i.node.Sign) }

// hello sends the identity over a connection whose TLS handshake is complete.
func (i *Identity) hello(c *tls.Conn, kind protocol.LinkKind, dialed bool) error {
	state := c.ConnectionState()
	proof, err := i.node.Proof(&state, dialed)
	if err != nil {
		return fmt.Errorf("prove the node ID: %w", err)
	}
	return link.WriteFrame(c, wire.AppendHello(nil, protocol.Hello{
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Kind: kind, Cluster: i.Cluster, Self: i.Info(), Lane: 1,
		Key: i.node.Public, Proof: proof,
	}))
}

// Peer is one connection between a hostile peer and a node.
type Peer struct {
	Identity
	Them protocol.PeerInfo

	conn     *tls.Conn
	received chan protocol.Message
	mu       sync.Mutex // held to write
}

// handshakeMax is the maximum duration of a handshake, also on slow machines.
const handshakeMax = 30 * time.Second

// Dial connects to a node. The peer responds to pings until it is closed.
func Dial(addr string, as Identity, kind protocol.LinkKind) (*Peer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeMax)
	defer cancel()
	var d net.Dialer
	raw, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return Connect(raw, as, kind)
}

// Connect is like Dial for an open connection.
func Connect(raw net.Conn, as Identity, kind protocol.LinkKind) (*Peer, error) {
	c := tls.Client(raw, keys.TLS(as.Keys, false))
	_ = c.SetDeadline(time.Now().Add(handshakeMax))
	in := link.NewFrames(c)
	them, err := greet(c, in, func() error { return as.hello(c, kind, true) })
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	p := &Peer{Identity: as, Them: them, conn: c, received: make(chan protocol.Message, 1024)}
	go p.read(in, nil)
	return p, nil
}

// greet completes the TLS handshake, calls first, and returns the identity of the other side from its Hello.
func greet(c *tls.Conn, in *link.Frames, first func() error) (protocol.PeerInfo, error) {
	if err := errors.Join(c.HandshakeContext(context.Background()), first()); err != nil {
		return protocol.PeerInfo{}, err
	}
	frame, err := in.Next()
	if err != nil {
		return protocol.PeerInfo{}, fmt.Errorf("wait for the hello: %w", err)
	}
	hello, err := wire.ParseHello(frame)
	if err != nil {
		return protocol.PeerInfo{}, fmt.Errorf("read the hello: %w", err)
	}
	_ = c.SetDeadline(time.Time{})
	in.Open()
	return hello.Self, nil
}

// Listen accepts connections of nodes until the listener is closed, and sends what
// respond returns for each message.
func Listen(l net.Listener, as Identity, respond func(protocol.Message) []protocol.Message) {
	for {
		raw, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer func() { _ = raw.Close() }() // the node may have closed it
			c := tls.Server(raw, keys.TLS(as.Keys, true))
			in := link.NewFrames(c)
			them, err := greet(c, in, func() error { return nil })
			if err != nil || as.hello(c, protocol.LinkOverlay, false) != nil {
				return
			}
			p := &Peer{Identity: as, Them: them, conn: c, received: make(chan protocol.Message, 1024)}
			p.read(in, respond)
		}()
	}
}

func (p *Peer) read(in *link.Frames, respond func(protocol.Message) []protocol.Message) {
	defer close(p.received)
	for {
		frame, err := in.Next()
		if err != nil {
			return
		}
		m, err := wire.Parse(frame)
		if err != nil {
			continue
		}
		if ping, ok := m.(protocol.Ping); ok {
			p.Send(protocol.Pong{Seq: ping.Seq, Echo: ping.Sent, Received: 1, Sent: 1, Digest: ping.Digest, Component: ping.Component, Size: ping.Size})
		}
		if respond != nil {
			p.Send(respond(m)...)
			continue
		}
		select {
		case p.received <- m:
		default: // the test does not read them
		}
	}
}

// Join requests a place in the active view, and waits for the response.
func (p *Peer) Join() error {
	p.Send(protocol.Neighbor{Self: p.Info(), High: true, Bridge: true})
	for m := range p.received {
		switch m := m.(type) {
		case protocol.Accept:
			return nil
		case protocol.Refuse:
			return fmt.Errorf("refused: %v", m.Why)
		default:
		}
	}
	return errors.New("the node closed the connection")
}

// Received returns the messages of a peer that has dialed. It is closed with the connection.
func (p *Peer) Received() <-chan protocol.Message { return p.received }

// Send sends messages.
func (p *Peer) Send(messages ...protocol.Message) {
	for _, m := range messages {
		p.Write(wire.Append(nil, m))
	}
}

// Write sends one frame without a check.
func (p *Peer) Write(frame []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []byte
	for len(frame) > 0 {
		out, frame = wire.AppendChunk(out, 0, frame)
	}
	_ = p.conn.SetWriteDeadline(time.Now().Add(handshakeMax))
	_, _ = p.conn.Write(out)
}

// Closed waits until the node has closed the connection.
func (p *Peer) Closed() {
	for range p.received { // received is closed at the end
	}
}

// Close ends the connection.
func (p *Peer) Close() { _ = p.conn.NetConn().Close() }
