package scenarios

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// publishPort forwards a port of another machine to a node, and returns its address.
func publishPort(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) string {
	t.Helper()
	l, err := c.Outsider().Listen(t.Context(), "10.1.0.1:0")
	check(t, err)
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	c.Go(func() {
		for outer, err := l.Accept(); err == nil; outer, err = l.Accept() {
			inner, err := c.Outsider().Dial(t.Context(), n.Address())
			if err != nil {
				_ = outer.Close()
				continue
			}
			c.Go(func() { pipe(inner, outer) })
			c.Go(func() { pipe(outer, inner) })
		}
	})
	return l.Addr().String()
}

func TestARestartedNodeSoonRecognizesTheMembersBehindPublishedPorts(t *testing.T) {
	quick.SkipHeavy(t)
	const size = 24
	file := filepath.Join(t.TempDir(), "instances")
	synctest.Test(t, func(t *testing.T) {
		config := fmt.Sprintf("discovery: {sources: [{kind: file, format: list, path: %q}]}", file)
		c := nodetest.New(t, nodetest.Options{Nodes: size, Config: config})
		var ports []string
		for _, n := range c.Nodes() {
			ports = append(ports, publishPort(t, c, n))
		}
		check(t, os.WriteFile(file, []byte(strings.Join(ports, "\n")), 0o600))
		c.StartAll()
		c.Await("the cluster has formed", 3*time.Minute, func() error { return c.Complete(size) })
		for _, n := range c.Nodes()[:2] {
			n.Stop()
			n.Start()
			c.Sleep(size * time.Second / 5)
			began := time.Now()
			if r := n.Multicall(); r.Outcome != client.OutcomeAll || time.Since(began) > time.Second {
				t.Errorf("%s misses %d instances, after a wait of %v", n.Name, len(r.Failed()), time.Since(began))
			}
		}
	})
}
