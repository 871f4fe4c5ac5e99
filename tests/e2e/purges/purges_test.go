package purges

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestMain(m *testing.M) {
	var missing []string
	for program, pkg := range map[string]string{"varnishd": "varnish", "nginx": "nginx", "haproxy": "haproxy"} {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, pkg)
		}
	}
	if err := errors.Join(netns.Prepare(), netns.Install(missing...)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	clustertest.Main(m)
}

func TestTheGuideLosesNoPurge(t *testing.T) {
	for _, proxy := range []string{"nginx", "haproxy"} {
		t.Run(proxy, func(t *testing.T) {
			s := newShop(t, proxy)
			untouched := s.change("/untouched")
			s.purgeInEachWay()
			s.sendWhatIsRefused()
			s.wantCached(untouched)
			check(t, s.gateways[0].starling("multicall flush --serving flush --timeout 1m"))
			s.awaitPurged(untouched)

			s.restartGatewaysInTurn()
			s.cutOffBothGateways()
			s.stopBothGateways()
		})
	}
}

func (s *shop) purgeInEachWay() {
	for _, way := range []struct {
		path, request string
		header        http.Header
		status        int
	}{
		{"/url", "PURGE /url", nil, http.StatusOK},
		{"/magento", "PURGE /", http.Header{"X-Magento-Tags-Pattern": {"((^|,)/magento(,|$))"}}, http.StatusOK},
		{"/drupal", "BAN /", http.Header{"Cache-Tags": {"/drupal"}}, http.StatusOK},
		{"/queued", "PURGE /queued", http.Header{"Starling-Async": {"true"}}, http.StatusAccepted},
	} {
		c := s.change(way.path)
		check(s.t, s.purger.expect(way.status, proxyPort, way.request, way.header))
		s.awaitPurged(c)
	}
}

func (s *shop) sendWhatIsRefused() {
	// Varnish rejects these patterns, so a success would leave the pages stale.
	for request, name := range map[string]string{"BAN /": "Cache-Tags", "PURGE /": "X-Magento-Tags-Pattern"} {
		for _, pattern := range []string{"a b", "a|("} {
			check(s.t, s.purger.expect(http.StatusBadGateway, proxyPort, request, http.Header{name: {pattern}}))
		}
	}
	// Behind a local proxy, the requests of all users reach Varnish from 127.0.0.1, as these do.
	for _, request := range []string{"FLUSH /", "PURGE /untouched", "BAN /"} {
		for _, header := range []http.Header{nil, {"X-Starling-Secret": {"wrong"}}} {
			check(s.t, s.caches[0].expect(http.StatusForbidden, varnishPort, request, header))
		}
	}
	check(s.t, s.purger.expect(http.StatusMethodNotAllowed, proxyPort, "POST /all/reload", nil))
}

// purge changes a page, and sends its purge once. A flush could hide a loss, so the response must be a gateway's.
func (s *shop) purge(path string) change {
	c := s.change(path)
	status, body := s.purger.send(proxyPort, "PURGE "+path, nil)
	if status != http.StatusOK && !strings.Contains(body, `"follow_up"`) {
		s.t.Errorf("no gateway has taken the purge of %s: status %d, %s", path, status, body)
	}
	return c
}

func (s *shop) restartGatewaysInTurn() {
	var changes []change
	var purger sync.WaitGroup
	defer purger.Wait()
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	sent := make(chan struct{})
	purger.Go(func() {
		_ = poll.Until(ctx, 50*time.Millisecond, func() error {
			changes = append(changes, s.purge(fmt.Sprint("/restart/", len(changes))))
			select {
			case sent <- struct{}{}:
			default:
			}
			return errors.New("the restarts go on")
		})
	})
	for _, m := range s.gateways {
		m.stopSidecar()
		for range 4 { // enough for the proxy to try the stopped gateway
			<-sent
		}
		m.startSidecar("gateway.yaml")
		s.awaitChecks()
	}
	stop()
	purger.Wait()
	for _, c := range changes {
		if !s.t.Failed() {
			s.awaitPurged(c)
		}
	}
	s.t.Logf("%d purges were sent during the restarts", len(changes))
}

func (s *shop) cutOffBothGateways() {
	earlier := len(s.purger.log())
	s.net.Cut("front", "back")
	for _, m := range s.gateways {
		eventually(s.t, func() error {
			return m.expect(http.StatusServiceUnavailable, gatewayPort, "GET /healthz?connected", nil)
		})
	}
	if s.proxy == "haproxy" {
		eventually(s.t, poll.True(func() bool { return strings.Contains(s.purger.log()[earlier:], " 0 active and ") }))
	}
	c := s.purge("/cut")
	s.wantCached(c)
	s.net.Mend()
	if !s.t.Failed() {
		s.awaitPurged(c)
		s.awaitChecks()
	}
}

// stopBothGateways sends a purge before the health checks can fail. Its retries must last as long as a restart.
func (s *shop) stopBothGateways() {
	lastStatus := http.StatusInternalServerError
	if s.proxy == "haproxy" {
		lastStatus = http.StatusServiceUnavailable
		eventually(s.t, poll.True(func() bool {
			log := s.purger.log()
			return strings.LastIndex(log, " 2 active and ") > strings.LastIndex(log, " is DOWN")
		}))
	}
	var stops sync.WaitGroup
	for _, m := range s.gateways {
		stops.Go(m.stopSidecar)
	}
	stops.Wait()
	began := time.Now()
	check(s.t, s.purger.expect(lastStatus, proxyPort, "PURGE /stopped", nil))
	if tried := time.Since(began); tried < 3*time.Second {
		s.t.Errorf("the proxy gave up after %v, so a restart of both gateways loses purges", tried)
	}
}
