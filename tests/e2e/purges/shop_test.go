package purges

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

// The ports of the guide.
const (
	proxyPort   = 6080
	varnishPort = 6081
	gatewayPort = 7829
)

// A shop has the machines of the guide. The caches are at the switch "back", and the others at "front".
type shop struct {
	t                *testing.T
	net              *netns.Net
	proxy            string
	purger           *machine
	caches, gateways []*machine
	edition          atomic.Int64 // the content of every page
}

func newShop(t *testing.T, proxy string) *shop {
	t.Helper()
	key, err := exec.CommandContext(t.Context(), clustertest.Binary(), "keygen").Output()
	check(t, err)
	s := &shop{t: t, net: netns.New(t), proxy: proxy}
	s.net.Switch("front")
	s.net.Switch("back")
	s.net.Trunk("front", "back")
	add := func(name, at string, number int) *machine {
		return newMachine(t, s.net.Host(name, at, fmt.Sprintf("192.168.7.%d/24", number)), string(key))
	}
	s.caches = []*machine{add("cache-1", "back", 11), add("cache-2", "back", 12), add("cache-3", "back", 13)}
	s.gateways = []*machine{add("gateway-1", "front", 21), add("gateway-2", "front", 22)}
	s.purger = add("purger", "front", 30)
	for _, m := range s.caches {
		s.startCache(m)
	}
	for _, m := range s.gateways {
		m.startSidecar("gateway.yaml")
	}
	s.awaitChecks()
	if proxy == "nginx" {
		s.purger.start(proxy, "-e", "stderr", "-g", "daemon off;", "-c", s.purger.path("nginx.conf"))
	} else {
		s.purger.start(proxy, "-db", "-f", s.purger.path("haproxy.cfg"))
	}
	eventually(t, func() error { return s.purger.expect(http.StatusOK, proxyPort, "PURGE /", nil) })
	return s
}

func (s *shop) startCache(m *machine) {
	var listener net.Listener
	check(s.t, m.Do(func() (err error) {
		listener, err = net.Listen("tcp", "127.0.0.1:8080")
		return err
	}))
	origin := &http.Server{Handler: s, ReadHeaderTimeout: patience}
	go func() { _ = origin.Serve(listener) }() // it returns when the server closes
	s.t.Cleanup(func() { _ = origin.Close() })
	m.start("varnishd", "-F", "-j", "none", "-p", "thread_pool_min=10", "-n", m.path("varnish"),
		"-a", fmt.Sprint("127.0.0.1:", varnishPort), "-f", m.path("default.vcl"))
	eventually(s.t, func() error { return m.expect(http.StatusOK, varnishPort, "GET /", nil) })
	m.startSidecar("cache.yaml")
}

// ServeHTTP is the application behind the caches. The path of a page is also its tag.
func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "max-age=86400")
	w.Header().Set("X-Magento-Tags", r.URL.Path)
	w.Header().Set("Cache-Tags", r.URL.Path)
	fmt.Fprint(w, s.edition.Load())
}

func (s *shop) awaitChecks() {
	s.t.Helper()
	for _, m := range s.gateways {
		eventually(s.t, func() error { return m.starling("await 3 --serving varnish") })
		eventually(s.t, func() error { return m.starling("check") })
	}
}

// A change is a page that all caches had, and that the shop has changed since.
type change struct{ path, old string }

// change loads a new page into all caches, and then changes it.
func (s *shop) change(path string) change {
	c := change{path, fmt.Sprint(s.edition.Load())}
	s.wantCached(c)
	s.edition.Add(1)
	return c
}

func (s *shop) wantCached(c change) {
	s.t.Helper()
	for _, m := range s.caches {
		if _, body := m.send(varnishPort, "GET "+c.path, nil); body != c.old {
			s.t.Errorf("%s has %q as %s, want the cached %q", m.Name, body, c.path, c.old)
		}
	}
}

func (s *shop) awaitPurged(c change) {
	s.t.Helper()
	for _, m := range s.caches {
		eventually(s.t, func() error {
			if status, body := m.send(varnishPort, "GET "+c.path, nil); status != http.StatusOK || body == c.old {
				return fmt.Errorf("%s does not serve the new %s: status %d, %s", m.Name, c.path, status, body)
			}
			return nil
		})
	}
}
