package scenarios

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
	"github.com/starlingmesh/starling/rpc/client"
)

// wantUndisturbed checks that the members know each other and no other nodes, and that they reply to each other.
func (w world) wantUndisturbed(strangers ...*nodetest.Node) {
	w.t.Helper()
	w.awaitComplete(5*time.Second, strangers...)
	members := w.Except(strangers...)
	for _, n := range members {
		if r := n.Multicall(); r.Summary.Asked != len(members) || r.Summary.Replied != len(members) {
			w.t.Errorf("%s: %d asked, %d replied, want %d: %+v", n.Name, r.Summary.Asked, r.Summary.Replied, len(members), r.Verdicts)
		}
	}
}

func refused(reason string) string {
	return fmt.Sprintf("starling_overlay_refused_total{reason=%q}", reason)
}

// awaitRefusal waits until one of the nodes has rejected a connection for a reason.
func (w world) awaitRefusal(reason string, nodes ...*nodetest.Node) {
	w.t.Helper()
	w.Await("a connection is rejected with "+reason, 10*time.Second, func() error {
		if !slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return n.Metrics()[refused(reason)] > 0 }) {
			return fmt.Errorf("%s has rejected none", nodes[0].Name)
		}
		return nil
	})
}

// Discovery returns nodes that belong to another cluster or have another key. The nodes of both sides must reject the
// connections.
func TestAWrongKeyAndAWrongClusterAreRefusedBothWays(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, nodetest.Options{Nodes: 5, ConfigOf: func(n *nodetest.Node) string {
			return map[string]string{"node-4": otherKey(), "node-5": "cluster: elsewhere"}[n.Name]
		}})
		members, strangers := w.Nodes()[:3], w.Nodes()[3:]
		for _, stranger := range strangers {
			w.awaitRefusal("tls_failed", stranger)
		}
		w.awaitRefusal("tls_failed", members...)
		w.wantUndisturbed(strangers...)
		for _, stranger := range strangers {
			if r := stranger.Multicall(); r.Summary.Asked != 1 || r.Summary.Replied != 1 {
				t.Errorf("%s must only get its own reply, but got %+v", stranger.Name, r.Verdicts)
			}
		}
	})
}

// All certificates have the same issuer. A node must be rejected because of its cluster, or because the certificate has another
// name.
func TestAnotherNodesNameIsRefused(t *testing.T) {
	quick.SkipHeavy(t)
	authority := newAuthority(t)
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, nodetest.Options{Nodes: 4, ConfigOf: func(n *nodetest.Node) string {
			if n.Name == "misnamed" {
				return security(authority.issue(n.Dir(), "node-2"))
			}
			return authority.configOf(n) + only("node-4", "cluster: elsewhere")(n)
		}})
		w.wantUndisturbed(w.Node(4))
		w.awaitRefusal("other_cluster", w.Except(w.Node(4))...)

		c := w.secure(w.Node(1), authority.source("node-9"))
		check(t, overlaytest.WriteFrame(c, hello(t, c, "node-2")))
		frame, err := overlaytest.ReadFrame(c)
		if err == nil {
			_, err = wire.ParseHello(frame)
		}
		if said, ok := errors.AsType[*wire.Refusal](err); !ok || said.Why != wire.RefusedName {
			t.Errorf("node-9 uses the name node-2 and gets %v, want a rejection because of its name", err)
		}
		w.awaitMetric(w.Node(1), spread, refused("wrong_certificate_name"), 1)

		misnamed := w.Add("misnamed")
		wantWords(t, "a node with the certificate of another one", fmt.Sprint(misnamed.TryStart()),
			`the certificate was issued for "node-2", but the node's name is "misnamed"`)
		w.wantUndisturbed(w.Node(4), misnamed)
	})
}

// counted is a listener that counts its connections.
type counted struct {
	net.Listener
	n atomic.Int64
}

func (l *counted) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.n.Add(1)
	return c, err
}

// A member publishes a newer process with the name of node-2, which responds. With a shared key, node-2 would end, as after a
// partition in which it was replaced. With one certificate for each node, the other process cannot prove the name.
func TestACertificateProtectsTheNameOfARunningNode(t *testing.T) {
	authority := newAuthority(t)
	inCluster(t, nodetest.Options{Nodes: 3, ConfigOf: authority.configOf}, func(t *testing.T, w world) {
		source := authority.source("mallory")
		listen := func(name string) (overlaytest.Identity, *counted) {
			who, err := overlaytest.NewIdentity(nodetest.ClusterName, keys.New(), name)
			check(t, err)
			l := w.listen()
			who.Keys, who.Addrs = source, []string{l.Addr().String()}
			c := &counted{Listener: l}
			go overlaytest.Listen(c, who, func(protocol.Message) []protocol.Message { return nil })
			return who, c
		}
		mallory, _ := listen("mallory")
		impostor, connections := listen("node-2")
		p, err := overlaytest.Connect(w.say(w.Node(1), nil), mallory, protocol.LinkOverlay)
		check(t, err)
		check(t, p.Join())
		now := uint64(time.Now().UnixMilli())
		e := &protocol.Entry{ID: impostor.Info().ID, Name: "node-2", Started: now, Incarnation: now, Version: 1, Addrs: impostor.Addrs}
		impostor.Sign(e)
		p.Send(protocol.SyncRecords{Records: []protocol.Record{{Entry: e}}, More: true})
		w.Await("nodes have tried to connect to the impostor", 30*time.Second, func() error {
			if n := connections.n.Load(); n < 3 {
				return fmt.Errorf("%d connections", n)
			}
			return nil
		})
		p.Close()
		for _, n := range w.Nodes() {
			w.Await("a call reaches all nodes", 30*time.Second, func() error {
				r, replied := n.Multicall(), map[string]bool{}
				for _, v := range r.Verdicts {
					replied[v.Name] = replied[v.Name] || v.Verdict == client.Replied
				}
				if !replied["node-1"] || !replied["node-2"] || !replied["node-3"] {
					return fmt.Errorf("%+v", r.Verdicts)
				}
				return nil
			})
		}
	})
}

// Each invalid input on the port must be rejected with a reason. Calls between the members must continue to work.
func TestNonsenseIsRefusedAndCounted(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		ours, err := keys.FromKeys(nodetest.ClusterName, w.Key)
		check(t, err)
		target, heapBefore := w.Node(2), heap()
		truncated := wire.Append(nil, protocol.Ping{Seq: 1 << 60, Sent: time.Hour, Digest: 1 << 60})
		for _, c := range []struct {
			what, metric string
			do           func() net.Conn
		}{
			{"plaintext", refused("not_tls"), func() net.Conn { return w.say(target, []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")) }},
			{"a truncated handshake", refused("handshake_timeout"), func() net.Conn { return w.say(target, []byte{0x16, 3, 1, 1, 0, 1}) }},
			{"a broken handshake", refused("tls_failed"), func() net.Conn { return w.say(target, []byte{0x16, 3, 1, 0, 5, 1, 1, 1, 1, 1}) }},
			{"a member's oversized hello", refused("invalid_hello"), func() net.Conn {
				c := w.secure(target, ours)
				_, err := c.Write([]byte{0, 0xff, 0xf0, 1})
				check(t, err)
				return c
			}},
			{"a member's truncated hello", refused("invalid_hello"), func() net.Conn {
				c := w.secure(target, ours)
				full := hello(t, c, "stranger")
				check(t, overlaytest.WriteFrame(c, full[:len(full)/2]))
				return c
			}},
			{"a member's truncated frame", `starling_overlay_unread_total{reason="truncated"}`, func() net.Conn {
				c := w.member(target, ours)
				check(t, overlaytest.WriteFrame(c, truncated[:len(truncated)-1]))
				return c
			}},
			{"a member's oversized frame", `starling_overlay_unread_total{reason="oversize"}`, func() net.Conn {
				c := w.member(target, ours)
				piece := make([]byte, 3+60_000)
				piece[0], piece[1], piece[2] = 0x80, 60_000>>8, 60_000&0xff // the header always announces more data
				for range protocol.MaxFrame/60_000 + 1 {
					if _, err := c.Write(piece); err != nil {
						break // the node has closed the connection
					}
				}
				return c
			}},
		} {
			before := target.Metrics()[c.metric]
			conn := c.do()
			conn.SetReadDeadline(time.Now().Add(6 * time.Second)) // tuning.handshake_timeout is 5 seconds
			if _, err := io.Copy(io.Discard, conn); os.IsTimeout(err) {
				t.Errorf("%s: the connection stays open", c.what)
			}
			w.awaitMetric(target, 2*time.Second, c.metric, before+1)
			for _, n := range w.Nodes() {
				w.WantVerdicts(n.Multicall(), nil)
			}
		}
		w.awaitOutput(target, 5*time.Second, "check", 6, "at 10.1.0.1 sent 2 invalid messages (oversize)")
		if now := heap(); now > heapBefore+20<<20 {
			t.Errorf("the heap has %d MiB, before %d MiB", now>>20, heapBefore>>20)
		}
	})
}

// heap returns the bytes that this process uses. No test of this package runs in parallel.
func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapInuse
}

// say connects to a node from a machine that is not a member, and sends data.
func (w world) say(n *nodetest.Node, what []byte) net.Conn {
	w.t.Helper()
	c, err := w.Outsider().Dial(w.t.Context(), n.Address())
	check(w.t, err)
	_, err = c.Write(what)
	check(w.t, err)
	return c
}

// secure opens a TLS connection with the given keys.
func (w world) secure(n *nodetest.Node, source keys.Source) *tls.Conn {
	w.t.Helper()
	c := tls.Client(w.say(n, nil), keys.TLS(source, false))
	check(w.t, c.HandshakeContext(w.t.Context()))
	return c
}

// hello returns the first message of a member.
func hello(t *testing.T, c *tls.Conn, name string) []byte {
	t.Helper()
	me, err := keys.NewNode()
	check(t, err)
	state := c.ConnectionState()
	proof, err := me.Proof(&state, true)
	check(t, err)
	return wire.AppendHello(nil, protocol.Hello{
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Kind: protocol.LinkProbe, Cluster: nodetest.ClusterName,
		Self: protocol.PeerInfo{ID: me.ID, Name: name}, Lane: 1, Key: me.Public, Proof: proof,
	})
}

// member opens a connection that the node has accepted as the connection of a member.
func (w world) member(n *nodetest.Node, source keys.Source) *tls.Conn {
	w.t.Helper()
	c := w.secure(n, source)
	check(w.t, overlaytest.WriteFrame(c, hello(w.t, c, "stranger")))
	frame, err := overlaytest.ReadFrame(c)
	check(w.t, err)
	_, err = wire.ParseHello(frame)
	check(w.t, err)
	return c
}
