package localcluster_test

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var errNotYet = errors.New("not yet")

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

// TestACertificateProtectsTheNameOfARunningNode publishes a newer process with the name of node-2, which responds. With a shared key, node-2 would end, as
// after a partition in which it was replaced. With one certificate for each node, the other process cannot prove the name.
func TestACertificateProtectsTheNameOfARunningNode(t *testing.T) {
	authority, dir := newAuthority(t), tempDir(t)
	w := startAll(t, localcluster.Options{Nodes: 3, Change: func(name string, s *localcluster.Settings) {
		s.Cluster, s.ExtraYAML, s.Security = cluster, clustertest.HTTP, authority.issue(t, dir, name).settings()
	}})
	wantUndisturbed(t, w, 3)
	source := authority.issue(t, dir, "mallory").source(t)
	listen := func(name string) (overlaytest.Identity, *counted) {
		who, err := overlaytest.NewIdentity(cluster, keys.New(), name)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		who.Keys, who.Addrs = source, []string{l.Addr().String()}
		c := &counted{Listener: l}
		go overlaytest.Listen(c, who, func(protocol.Message) []protocol.Message { return nil })
		return who, c
	}
	mallory, _ := listen("mallory")
	impostor, connections := listen("node-2")
	p, err := overlaytest.Dial(w.Node(1).Address(), mallory, protocol.LinkOverlay)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Join(); err != nil {
		t.Fatal(err)
	}
	now := uint64(time.Now().UnixMilli())
	e := &protocol.Entry{ID: impostor.Info().ID, Name: "node-2", Started: now, Incarnation: now, Version: 1, Addrs: impostor.Addrs}
	impostor.Sign(e)
	p.Send(protocol.SyncRecords{Records: []protocol.Record{{Entry: e}}, More: true})
	w.Await("nodes have tried to connect to the impostor", 30*time.Second, func() error {
		if connections.n.Load() < 3 {
			return errNotYet
		}
		return nil
	})
	p.Close()
	for _, n := range w.Nodes() {
		w.Await("a call reaches all nodes", 30*time.Second, func() error {
			replied := map[string]bool{}
			for _, v := range w.Multicall(n).Verdicts {
				replied[v.Name] = replied[v.Name] || v.Verdict == "replied"
			}
			if !replied["node-1"] || !replied["node-2"] || !replied["node-3"] {
				return errNotYet
			}
			return nil
		})
	}
}
