package nodetest

import (
	"net/http"
	"strconv"

	"github.com/starlingmesh/starling/internal/base/memnet"
)

// ServeHTTP starts a process with an HTTP server, which the routes of the node reach at 127.0.0.1. Its Kill closes the port.
func (n *Node) ServeHTTP(port int, h http.Handler) *memnet.Host {
	n.c.t.Helper()
	host := n.c.network.Host(n.ip)
	l, err := host.Listen(n.c.t.Context(), ":"+strconv.Itoa(port))
	n.c.must(err)
	n.c.t.Cleanup(host.Kill)
	n.c.Go(func() { _ = http.Serve(l, h) }) //nolint:gosec // it runs until the host is killed
	return host
}
