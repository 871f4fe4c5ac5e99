package localcluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

const cluster = "refusals"

// wantUndisturbed checks that the members know each other and no other nodes, and that they reply to each other.
func wantUndisturbed(t *testing.T, w *clustertest.Cluster, members int, strangers ...*localcluster.Node) {
	t.Helper()
	w.Await("the members know each other and nobody else", 10*time.Second, func() error { return w.Complete(members, strangers...) })
	for _, b := range w.Except(strangers...) {
		if a := w.Multicall(b); a.Summary.Asked != members || a.Summary.Replied != members {
			t.Errorf("%s: %d asked, %d replied, want %d: %+v", b.Name, a.Summary.Asked, a.Summary.Replied, members, a.Verdicts)
		}
	}
}

// refusedBy returns the number of connections that some nodes have rejected for a reason, incoming and outgoing.
func refusedBy(w *clustertest.Cluster, reason string, nodes ...*localcluster.Node) (n int) {
	for _, b := range nodes {
		n += w.Refused(b, reason)
	}
	return n
}

// startAll starts a cluster in which some nodes will reject each other. It does not wait until all nodes know each other.
func startAll(t *testing.T, o localcluster.Options) *clustertest.Cluster {
	t.Helper()
	w := clustertest.New(t, o)
	if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return w
}

// Discovery returns nodes that belong to another cluster or have another key. The nodes of both sides must reject the
// connections.
func TestAWrongKeyAndAWrongClusterAreRefusedBothWays(t *testing.T) {
	wrongKey := keys.New().Reveal()
	w := startAll(t, localcluster.Options{Nodes: 5, Change: func(name string, s *localcluster.Settings) {
		s.Cluster, s.ExtraYAML = cluster, clustertest.HTTP
		switch name {
		case "node-4":
			s.Security = "{key: " + wrongKey + "}"
		case "node-5":
			s.Cluster = "elsewhere"
		}
	}})
	members := w.Except(w.Node(4), w.Node(5))
	for _, stranger := range []*localcluster.Node{w.Node(4), w.Node(5)} {
		w.Await(stranger.Name+" was refused, and has refused", 10*time.Second, func() error {
			if n := w.Refused(stranger, "tls_failed"); n == 0 {
				return fmt.Errorf("it has rejected no connection: %v", w.Metrics(stranger))
			}
			return nil
		})
	}
	w.Await("the members refused them", 10*time.Second, func() error {
		if refusedBy(w, "tls_failed", members...) == 0 {
			return fmt.Errorf("%v", w.Metrics(members[0]))
		}
		return nil
	})
	wantUndisturbed(t, w, 3, w.Node(4), w.Node(5))
	for _, stranger := range []*localcluster.Node{w.Node(4), w.Node(5)} {
		if a := w.Multicall(stranger); a.Summary.Asked != 1 || a.Summary.Replied != 1 {
			t.Errorf("%s must only get its own reply, but got %+v", stranger.Name, a.Verdicts)
		}
	}
}

// All certificates have the same issuer. A node must be rejected because of its cluster, or because the certificate has another
// name.
func TestAnotherNodesNameIsRefused(t *testing.T) {
	authority := newAuthority(t)
	dir := tempDir(t)
	w := startAll(t, localcluster.Options{Nodes: 4, Change: func(name string, s *localcluster.Settings) {
		s.Cluster, s.ExtraYAML, s.Security = cluster, clustertest.HTTP, authority.issue(t, dir, name).settings()
		if name == "node-4" {
			s.Cluster = "elsewhere"
		}
	}})
	members := w.Except(w.Node(4))
	wantUndisturbed(t, w, 3, w.Node(4))
	w.Await("somebody is refused for its cluster", 10*time.Second, func() error {
		if refusedBy(w, "other_cluster", members...) == 0 {
			return fmt.Errorf("%v", w.Metrics(members[0]))
		}
		return nil
	})

	pretender := authority.issue(t, dir, "node-9")
	c := secure(t, members[0], pretender.source(t))
	if err := overlaytest.WriteFrame(c, hello(t, c, "node-2")); err != nil {
		t.Fatal(err)
	}
	frame, err := overlaytest.ReadFrame(c)
	if err == nil {
		_, err = wire.ParseHello(frame)
	}
	if said, ok := errors.AsType[*wire.Refusal](err); !ok || said.Why != wire.RefusedName {
		t.Errorf("node-9 uses the name node-2 and gets %v, want a rejection because of its name", err)
	}
	w.Await("the refusal is counted", 10*time.Second, func() error { // the node can send the rejection before it counts it
		if n := w.Refused(members[0], "wrong_certificate_name"); n != 1 {
			return fmt.Errorf("%d connections were rejected because of the name, want 1", n)
		}
		return nil
	})
	file := copyConfig(t, members[1], "name: node-2", "name: node-3")
	if said, code := w.Run("agent", "-c", file); code != 1 || !strings.Contains(said, `the certificate was issued for "node-2", but the node's name is "node-3"`) {
		t.Errorf("a sidecar with the certificate of another node ended with exit code %d: %s", code, said)
	}
	wantUndisturbed(t, w, 3, w.Node(4))
}

// Each invalid input on the port must be rejected with a reason. Calls between the members must continue to work.
func TestNonsenseIsRefusedAndCounted(t *testing.T) {
	key := keys.New()
	ours, err := keys.FromKeys(cluster, key)
	if err != nil {
		t.Fatal(err)
	}
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Key: key.Reveal(), Change: func(_ string, s *localcluster.Settings) {
		s.Cluster, s.ExtraYAML = cluster, clustertest.HTTP
	}})
	target := w.Node(2)
	heap := func() float64 { return w.Metrics(target)["go_memstats_heap_inuse_bytes"] }
	before := heap()
	truncated := wire.Append(nil, protocol.Ping{Seq: 1 << 60, Sent: time.Hour, Digest: 1 << 60})
	for _, c := range []struct {
		what, metric string
		do           func(t *testing.T) net.Conn
	}{
		{"plaintext", `starling_overlay_refused_total{reason="not_tls"}`, func(t *testing.T) net.Conn {
			return say(t, target, []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
		}},
		{"a truncated handshake", `starling_overlay_refused_total{reason="handshake_timeout"}`, func(t *testing.T) net.Conn {
			return say(t, target, []byte{0x16, 3, 1, 1, 0, 1})
		}},
		{"a broken handshake", `starling_overlay_refused_total{reason="tls_failed"}`, func(t *testing.T) net.Conn {
			return say(t, target, []byte{0x16, 3, 1, 0, 5, 1, 1, 1, 1, 1})
		}},
		{"a member's oversized hello", `starling_overlay_refused_total{reason="invalid_hello"}`, func(t *testing.T) net.Conn {
			c := secure(t, target, ours)
			write(t, c, []byte{0, 0xff, 0xf0, 1})
			return c
		}},
		{"a member's truncated hello", `starling_overlay_refused_total{reason="invalid_hello"}`, func(t *testing.T) net.Conn {
			c := secure(t, target, ours)
			full := hello(t, c, "stranger")
			if err := overlaytest.WriteFrame(c, full[:len(full)/2]); err != nil {
				t.Fatal(err)
			}
			return c
		}},
		{"a member's truncated frame", `starling_overlay_unread_total{reason="truncated"}`, func(t *testing.T) net.Conn {
			c := member(t, target, ours)
			if err := overlaytest.WriteFrame(c, truncated[:len(truncated)-1]); err != nil {
				t.Fatal(err)
			}
			return c
		}},
		{"a member's oversized frame", `starling_overlay_unread_total{reason="oversize"}`, func(t *testing.T) net.Conn {
			c := member(t, target, ours)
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
		before := w.Metrics(target)[c.metric]
		conn := c.do(t)
		_ = conn.SetReadDeadline(time.Now().Add(clustertest.HangTimeout))
		if _, err := io.Copy(io.Discard, conn); err != nil && os.IsTimeout(err) {
			t.Errorf("%s: the connection stays open", c.what)
		}
		w.Await(c.what+" is counted", 5*time.Second, func() error {
			if got := w.Metrics(target)[c.metric]; got != before+1 {
				return fmt.Errorf("%s: %v, want %v", c.metric, got, before+1)
			}
			return nil
		})
		for _, b := range w.Nodes() {
			w.WantVerdicts(w.Multicall(b), nil)
		}
	}
	w.Await("the node names the member that sent invalid messages", 5*time.Second, func() error {
		said, code := w.Run("check", "--socket", target.Socket())
		if code != 6 || !strings.Contains(said, "at 127.0.0.1 sent 2 invalid messages (oversize)") {
			return fmt.Errorf("exit code %d: %s", code, said)
		}
		return nil
	})
	w.Await("its memory is free again", 10*time.Second, func() error {
		if now := heap(); now > before+20<<20 {
			return fmt.Errorf("the heap has %.0f MiB, before %.0f MiB", now/(1<<20), before/(1<<20))
		}
		return nil
	})
}

func say(t *testing.T, b *localcluster.Node, what []byte) net.Conn {
	t.Helper()
	c, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", b.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	write(t, c, what)
	return c
}

func write(t *testing.T, c net.Conn, what []byte) {
	t.Helper()
	if _, err := c.Write(what); err != nil {
		t.Fatal(err)
	}
}

// secure opens a TLS connection with the given keys.
func secure(t *testing.T, b *localcluster.Node, source keys.Source) *tls.Conn {
	t.Helper()
	c := tls.Client(say(t, b, nil), keys.TLS(source, false))
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.HangTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}

// hello returns the first message of a member.
func hello(t *testing.T, c *tls.Conn, name string) []byte {
	t.Helper()
	me, err := keys.NewNode()
	if err != nil {
		t.Fatal(err)
	}
	state := c.ConnectionState()
	proof, err := me.Proof(&state, true)
	if err != nil {
		t.Fatal(err)
	}
	return wire.AppendHello(nil, protocol.Hello{
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax, Kind: protocol.LinkProbe, Cluster: cluster,
		Self: protocol.PeerInfo{ID: me.ID, Name: name}, Lane: 1, Key: me.Public, Proof: proof,
	})
}

// member opens a connection that the node has accepted as the connection of a member.
func member(t *testing.T, b *localcluster.Node, source keys.Source) *tls.Conn {
	t.Helper()
	c := secure(t, b, source)
	if err := overlaytest.WriteFrame(c, hello(t, c, "stranger")); err != nil {
		t.Fatal(err)
	}
	frame, err := overlaytest.ReadFrame(c)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := wire.ParseHello(frame); err != nil {
		t.Fatal(err)
	}
	return c
}

// An authority issues certificates.
type authority struct {
	cert *x509.Certificate
	der  []byte
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{key: newECKey(t)}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	var err error
	if a.der, err = x509.CreateCertificate(rand.Reader, template, template, a.key.Public(), a.key); err != nil {
		t.Fatal(err)
	}
	if a.cert, err = x509.ParseCertificate(a.der); err != nil {
		t.Fatal(err)
	}
	return a
}

func newECKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// papers are the files of one certificate.
type papers keys.Files

func (p papers) settings() string {
	return fmt.Sprintf("{certificate_file: %q, key_file: %q, authority_file: %q, identity: %s}", p.Cert, p.Key, p.CA, p.Identity)
}

func (p papers) source(t *testing.T) keys.Source {
	t.Helper()
	s, err := keys.FromFiles(keys.Files(p), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// issue creates a certificate for one name.
func (a *authority) issue(t *testing.T, dir, name string) papers {
	t.Helper()
	key := newECKey(t)
	leaf, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, a.cert, key.Public(), a.key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	file := func(kind, block string, der []byte) string {
		path := filepath.Join(dir, name+"."+kind)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: block, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return papers{
		Cert: file("crt", "CERTIFICATE", leaf), Key: file("key", "PRIVATE KEY", private), CA: file("ca", "CERTIFICATE", a.der),
		Identity: keys.PerNode,
	}
}
