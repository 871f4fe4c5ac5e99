package scenarios

import (
	"net/http"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestAMistakeInARouteStopsNeitherATokenNorAStart(t *testing.T) {
	quick.SkipHeavy(t)
	config := hasRoutes + hasGateway
	options := nodetest.Options{Nodes: 1, ConfigOf: func(*nodetest.Node) string { return config }}
	inCluster(t, options, func(t *testing.T, w world) {
		n := w.Node(1)
		config = hasRoutes + "  - {method: typo, url: 'http://localhost/', verb: [PUT]}\n" +
			"gateway: {listen: ':7829', token: the-second-token}"
		for _, change := range []func(){n.Reconfigure, n.Restart} {
			change()
			w.awaitOutput(n, 5*time.Second, "check", 6, "forward[2].verb", "previous version")
			w.Sleep(5 * time.Second)
			if status, text := w.send(n, "POST /all/clear", "", ""); status != http.StatusUnauthorized {
				t.Errorf("the old token: status %d: %s", status, text)
			}
			_, text := w.send(n, "POST /all/clear", "Authorization: Bearer the-second-token\n", "")
			wantWords(t, "the new token", text, "node-1")
		}
	})
}

func TestCheckReportsAConfigurationThatIsRefusedOrWouldNotStart(t *testing.T) {
	quick.SkipHeavy(t)
	config := hasGateway
	options := nodetest.Options{Nodes: 1, ConfigOf: func(*nodetest.Node) string { return config }}
	inCluster(t, options, func(_ *testing.T, w world) {
		for _, c := range []struct {
			config string
			words  []string
		}{
			{"future: 1", []string{"future: unknown key", "ignores all"}},
			{
				"gateway: {listen: ':7829', token: " + token + ", certificate_file: /missing, key_file: /missing}",
				[]string{"gateway.certificate_file", "would not start again"},
			},
			{hasGateway + "api: {group: no-such-group}", []string{"api.group", "would not start again"}},
			{hasGateway + "zone: z", []string{"not in use yet: zone"}},
			{hasGateway, []string{"  in use"}},
		} {
			config = c.config
			w.Node(1).Reconfigure()
			w.awaitOutput(w.Node(1), 5*time.Second, "check", 6, c.words...) // the virtual clock always fails a check
		}
	})
}

func TestAMistakeInARouteLosesNoCall(t *testing.T) {
	quick.SkipHeavy(t)
	var mistake string
	inShop(t, func(*nodetest.Node) string { return mistake }, func(t *testing.T, s *shop) {
		mistake = ", timout: 5s"
		each(s.caches, (*nodetest.Node).Reconfigure)
		s.Sleep(5 * time.Second)
		s.purge(1)
		s.wantRuns("PURGE /1", "PURGE /1", "PURGE /1")

		s.caches[0].Restart() // it has no previous version now
		s.Sleep(20 * time.Second)
		status, text := s.purge(2)
		if status == http.StatusOK {
			t.Errorf("the purge has succeeded: %s", text)
		}
		wantWords(t, "the response", text, "the route has a mistake")
		mistake = ""
		each(s.caches, (*nodetest.Node).Reconfigure)
		s.Sleep(time.Minute)
		s.wantRuns("PURGE /1, BAN /", "PURGE /1, PURGE /2", "PURGE /1, PURGE /2")
	})
}
