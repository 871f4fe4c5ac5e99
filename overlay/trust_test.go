package overlay

import (
	"crypto/x509"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// withKeys sets the keys of a node, which can be replaced later.
func withKeys(t *testing.T, list ...keys.Key) (*keys.PreShared, func(*Config)) {
	t.Helper()
	s, err := keys.FromKeys("test", list...)
	if err != nil {
		t.Fatal(err)
	}
	return s, func(c *Config) { c.Keys = s }
}

func replace(t *testing.T, s *keys.PreShared, list ...keys.Key) {
	t.Helper()
	if changed, err := s.Replace(list...); !changed || err != nil {
		t.Fatalf("changed %v, %v", changed, err)
	}
}

func TestALinkEndsWhenItsKeyIsNoLongerAccepted(t *testing.T) {
	older, newer := keys.New(), keys.New()
	ours, setOurs := withKeys(t, older, newer)
	_, setTheirs := withKeys(t, older)
	a, b := newNode(t, "a", setOurs), newNode(t, "b", setTheirs)
	up, _ := a.linkTo(b)
	replace(t, ours, newer)
	if why := awaitDown(a, up.Link); why != protocol.DownReset {
		t.Errorf("it ended as %v", why)
	}
}

func TestALinkStaysOpenWhileTheKeyIsChanged(t *testing.T) {
	older, newer := keys.New(), keys.New()
	ours, setOurs := withKeys(t, older)
	theirs, setTheirs := withKeys(t, older)
	a, b := newNode(t, "a", setOurs), newNode(t, "b", setTheirs)
	atA, atB := a.linkTo(b)
	onlyNew, err := keys.FromKeys("test", newer)
	if err != nil {
		t.Fatal(err)
	}
	for _, round := range [][]keys.Key{{older, newer}, {newer, older}, {newer}} {
		replace(t, ours, round...)
		replace(t, theirs, round...)
		if round[0] != newer {
			continue
		}
		for n, up := range map[*node]protocol.LinkUp{a: atA, b: atB} {
			waitUntil(t, func() string { return n.cfg.Name + " gets the new certificate of its peer" }, func() bool {
				c := n.table.credentials(up.Link)
				return c.chain == nil || onlyNew.Check(c.chain, c.server) == nil
			})
			if n.table.get(up.Link) == nil {
				t.Fatalf("the link of %s has ended", n.cfg.Name)
			}
		}
	}
}

// revocable is a source that can reject all certificates, without a change that the node notices.
type revocable struct {
	*keys.PreShared
	revoked atomic.Bool
}

func (r *revocable) Check(chain []*x509.Certificate, server bool) error {
	if r.revoked.Load() {
		return errors.New("revoked")
	}
	return r.PreShared.Check(chain, server)
}

func TestALinkEndsAfterTheCertificateOfThePeerHasExpired(t *testing.T) {
	shared, _ := withKeys(t, testKey)
	source := &revocable{PreShared: shared}
	a, b := newNode(t, "a", func(c *Config) { c.Keys = source }), newNode(t, "b")
	up, _ := a.linkTo(b)
	expired := *a.table.credentials(up.Link).chain[0]
	expired.NotAfter = time.Now().Add(-time.Second)
	source.revoked.Store(true)
	a.table.renew(b.me.ID, credentials{chain: []*x509.Certificate{&expired}})
	awaitDown(a, up.Link)
}

func TestDeniedNodesAreDisconnected(t *testing.T) {
	for _, item := range []string{"b", "127.0.0.1", "127.0.0.0/8"} {
		t.Run(item, func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			up, _ := a.linkTo(b)
			a.Deny([]string{"c", "10.0.0.1", "10.0.0.0/8", item})
			awaitDown(a, up.Link)
			b.dials(protocol.LinkOverlay, a.me.ID, a.Addr().String())
			awaitRefused(a, "denied", 1)
			if _, failed := a.dials(protocol.LinkOverlay, b.me.ID, b.Addr().String()); failed.Why != protocol.DialNetwork {
				t.Errorf("a connection to the denied node: %v", failed.Why)
			}
			a.Deny(nil)
			a.linkTo(b)
		})
	}
}

func TestTheDenyListAlsoMatchesAnAdvertisedAddress(t *testing.T) {
	for item, advertised := range map[string]string{
		"127.0.0.9":    "127.0.0.9:1",
		"127.0.0.8/30": "127.0.0.9:1",
		"localhost":    "localhost:1",
		"127.0.0.9:1":  "127.0.0.9:1",
	} {
		t.Run(item, func(t *testing.T) {
			a := newNode(t, "a")
			b := newNode(t, "b", func(c *Config) { c.Advertise = []string{advertised} })
			up, _ := a.linkTo(b) // at 127.0.0.1
			a.Deny([]string{item})
			awaitDown(a, up.Link)
			if up, _ := a.dials(protocol.LinkOverlay, b.me.ID, b.Addr().String()); up.Link != 0 {
				t.Error("the denied node is connected again")
			}
			a.Deny([]string{"127.0.0.100", "127.0.0.9:2"})
			a.linkTo(b)
		})
	}
}

func TestADeniedNetworkSparesANodeWithAnotherAddress(t *testing.T) {
	for _, list := range [][]string{{"127.0.1.9"}, {"127.0.1.9/32"}, {"127.0.1.0/24", "127.0.2.0/24"}} {
		a := newNode(t, "a")
		b := newNode(t, "b", func(c *Config) { c.Advertise = []string{"127.0.2.9:1", "127.0.1.9:1"} })
		a.Deny([]string{"127.0.1.0/24"})
		up, _ := a.linkTo(b)
		a.Deny(list)
		awaitDown(a, up.Link)
	}
}

func TestAnExpiredCertificateOutsideOfTheChainCausesNoHandshake(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	up, _ := a.linkTo(b)
	shown := a.table.credentials(up.Link)
	leaf := *shown.chain[0] // a handshake would replace this copy
	spare := leaf
	spare.NotAfter = time.Now().Add(-time.Hour)
	shown.chain = []*x509.Certificate{&leaf, &spare}
	a.table.renew(b.me.ID, shown)

	a.checkLinks(t.Context(), false)

	if chain := a.table.credentials(up.Link).chain; len(chain) != 1 || chain[0] != &leaf {
		t.Errorf("want only the leaf of the first handshake, got %d other certificates", len(chain))
	}
}
