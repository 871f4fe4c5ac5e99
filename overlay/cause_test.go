package overlay

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// late rejects every certificate as expired, like a node with a wrong clock.
type late struct{ keys.Source }

func (late) Check([]*x509.Certificate, bool) error {
	return x509.CertificateInvalidError{Reason: x509.Expired}
}

// serve calls f for each connection until the test ends.
func serve(t *testing.T, f func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			f(c)
			_ = c.Close()
		}
	}()
	return l.Addr().String()
}

func TestAFailedDialReportsItsCause(t *testing.T) {
	otherKey, err := keys.FromKeys("test", keys.New())
	if err != nil {
		t.Fatal(err)
	}
	web, secureWeb := httptest.NewServer(http.NotFoundHandler()), httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	t.Cleanup(secureWeb.Close)
	member, clockWrong := newNode(t, "b"), newNode(t, "c", func(c *Config) { c.Keys = late{c.Keys} })
	for name, test := range map[string]struct {
		addr   string
		change func(*Config)
		want   Cause // empty: a member
	}{
		"a member":                       {addr: member.Addr().String()},
		"a closed port":                  {addr: closedPort, want: CauseRefused},
		"an HTTP server":                 {addr: web.Listener.Addr().String(), want: CauseService},
		"an HTTPS server":                {addr: secureWeb.Listener.Addr().String(), want: CauseService},
		"an SSH server":                  {addr: serve(t, func(c net.Conn) { _, _ = c.Write([]byte("SSH-2.0-OpenSSH_9.9\r\n")) }), want: CauseService},
		"a balancer without a target":    {addr: serve(t, func(net.Conn) {}), want: CauseClosed},
		"another key":                    {addr: member.Addr().String(), change: func(c *Config) { c.Keys = otherKey }, want: CauseKey},
		"another cluster name":           {addr: member.Addr().String(), change: func(c *Config) { c.Cluster = "other" }, want: CauseCluster},
		"this node's clock is wrong":     {addr: member.Addr().String(), change: func(c *Config) { c.Keys = late{c.Keys} }, want: CauseCertificate},
		"the other one's clock is wrong": {addr: clockWrong.Addr().String(), want: CauseOurs},
		"an injected fault":              {addr: member.Addr().String(), want: CauseFault},
	} {
		t.Run(name, func(t *testing.T) {
			dialed := make(chan error, 1)
			a := newNode(t, "a", func(c *Config) {
				if test.change != nil {
					test.change(c)
				}
				c.Dialed = func(_ string, _ peer.ID, err error) { dialed <- err }
			})
			if test.want == CauseFault {
				if err := a.Fault(Fault{Peer: "*", Kind: FaultCut, For: time.Hour}); err != nil {
					t.Fatal(err)
				}
			}
			a.dials(protocol.LinkOverlay, peer.ID{}, test.addr)
			var failed *DialError
			switch err := <-dialed; {
			case test.want == "" && err != nil:
				t.Errorf("failed: %v", err)
			case test.want != "" && (!errors.As(err, &failed) || failed.Cause != test.want):
				t.Errorf("got %v, want %s", err, test.want)
			case test.want != "" && (test.want.Text() == "" || test.want.Remedy() == ""):
				t.Errorf("%s is not explained", test.want)
			}
		})
	}
}

// expired is a Source with an expired certificate.
type expired struct{ keys.Source }

func (expired) Ends() time.Time { return time.Now().Add(-time.Hour) }

func TestANodeWithAnExpiredCertificateDoesNotStart(t *testing.T) {
	cfg := testConfig(t, "a")
	cfg.Keys = expired{cfg.Keys}
	if _, err := New(cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "certificate expired on") {
		t.Errorf("got %v, want an error that names the date", err)
	}
}

func TestAWrongClockIsDetectedInAHandshake(t *testing.T) {
	var c clocks
	now := time.Now()
	hello := protocol.Hello{Self: protocol.PeerInfo{ID: peer.ID{1}, Name: "b"}, Clock: uint64(now.Add(3 * time.Hour).UnixMilli())}
	c.add(&hello, now)
	if got := c.read(now.Add(time.Minute)); len(got) != 1 || got[0].Name != "b" || (got[0].Ahead-3*time.Hour).Abs() > time.Second {
		t.Errorf("got %+v, want b three hours ahead", got)
	}
	for i := range 2 * clocksMax {
		hello.Self.ID = peer.ID{2, byte(i)}
		c.add(&hello, now)
	}
	if n := len(c.read(now)); n != clocksMax {
		t.Errorf("%d clocks are remembered, want %d", n, clocksMax)
	}
	a, b := newNode(t, "a"), newNode(t, "b")
	a.linkTo(b)
	for _, n := range []*node{a, b} {
		if got := n.Clocks(); len(got) != 1 || got[0].Ahead.Abs() > patience {
			t.Errorf("%s compared %+v, want the other's clock, which is right", n.cfg.Name, got)
		}
	}
}
