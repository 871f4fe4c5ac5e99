package scenarios

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/node/nodetest"
)

// A shop has the caches node-1 to node-3, and the gateways node-4 and node-5 without routes. A complete list has all.
// Its tests judge by what the caches have run.
type shop struct {
	world
	caches, gateways []*nodetest.Node
	hosts            map[*nodetest.Node]*memnet.Host
	gateway          *string // the section of a gateway's configuration, for its next start

	mu     sync.Mutex                  // guards the rest
	ran    map[*nodetest.Node][]string // such as "PURGE /1" and "BAN /"
	delay  map[*nodetest.Node]time.Duration
	status map[*nodetest.Node]int
}

const shopRoutes = `forward:
  - {method: purge, url: "http://127.0.0.1:8080/", verbs: [PURGE], subpaths: true, recover: flush%s}
  - {method: flush, url: "http://127.0.0.1:8080/", verbs: [BAN]}
  - {method: reload, url: "http://127.0.0.1:8080/reload", recover: reload}
`

// inShop runs a test. route returns further keys for the route of the purges.
func inShop(t *testing.T, route func(*nodetest.Node) string, test func(t *testing.T, s *shop)) {
	t.Helper()
	gateway := hasGateway
	config := func(n *nodetest.Node) string {
		text := listInFile(n, shopList...) + "\nstate: {folder: '" + n.Dir() + "/state'}\n"
		if n.Name >= "node-4" {
			return text + gateway
		}
		return text + "tags: {name: " + n.Name + "}\n" + fmt.Sprintf(shopRoutes, route(n))
	}
	inCluster(t, nodetest.Options{Nodes: 5, NoApps: true, ConfigOf: config}, func(t *testing.T, w world) {
		s := &shop{
			world: w, caches: w.Nodes()[:3], gateways: w.Nodes()[3:], hosts: map[*nodetest.Node]*memnet.Host{},
			ran: map[*nodetest.Node][]string{}, delay: map[*nodetest.Node]time.Duration{}, status: map[*nodetest.Node]int{},
		}
		s.gateway = &gateway
		for _, n := range s.caches {
			s.open(n)
		}
		s.Sleep(2 * time.Minute)
		test(t, s)
	})
}

var shopList = []string{"10.0.0.1:7827", "10.0.0.2:7827", "10.0.0.3:7827", "10.0.0.4:7827", "10.0.0.5:7827"}

func noKeys(*nodetest.Node) string { return "" }

// open starts the cache of a node.
func (s *shop) open(n *nodetest.Node) {
	s.hosts[n] = n.ServeHTTP(8080, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		delay := s.delay[n]
		s.mu.Unlock()
		select {
		case <-time.After(delay):
		case <-r.Context().Done():
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.status[n] != 0 && r.Method != "BAN" {
			out.WriteHeader(s.status[n])
			return
		}
		s.ran[n] = append(s.ran[n], r.Method+" "+r.URL.Path)
	}))
}

// behave lets a cache respond after a delay, and with a status to all but a flush. 0 is success.
func (s *shop) behave(n *nodetest.Node, delay time.Duration, status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay[n] = delay
	s.status[n] = status
}

// purge sends a purge to the first gateway.
func (s *shop) purge(page any) (status int, text string) {
	return s.send(s.gateways[0], fmt.Sprint("PURGE /all/purge/", page), "Host: localhost\n", "")
}

// purgeAndForget sends a purge without waiting for the response.
func (s *shop) purgeAndForget(page any) {
	c := s.dialGateway(s.gateways[0])
	defer c.Close()
	fmt.Fprintf(c, "PURGE /all/purge/%v HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", page, token)
}

func (s *shop) runsOf(n *nodetest.Node) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.ran[n])
}

// wantRuns checks what each cache has run, in its order.
func (s *shop) wantRuns(want ...string) {
	s.t.Helper()
	for i, n := range s.caches {
		if got := strings.Join(s.runsOf(n), ", "); got != want[i] {
			s.t.Errorf("%s has run %q, want %q", n.Name, got, want[i])
		}
	}
}

func each(nodes []*nodetest.Node, do func(*nodetest.Node)) {
	for _, n := range nodes {
		do(n)
	}
}

func (s *shop) stopTogether(nodes ...*nodetest.Node) {
	each(nodes, (*nodetest.Node).Terminate)
	each(nodes, func(n *nodetest.Node) { check(s.t, n.Wait()) })
}
