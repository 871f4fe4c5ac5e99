package scenarios

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/nodetest"
)

// inClusterWithHTTPS starts one node whose application returns the header Host. Its certificate has the name gateway.
// In routes, TLS stands for the URL and the CA of that application, and DIR for the directory of the node.
func inClusterWithHTTPS(t *testing.T, routes string, test func(t *testing.T, w world)) {
	t.Helper()
	config := func(n *nodetest.Node) string {
		writeCertificate(t, n)
		text := strings.ReplaceAll(routes, "TLS", `url: "https://127.0.0.1:8443/", ca_file: DIR/tls.crt`)
		return hasGateway + strings.ReplaceAll(text, "DIR", n.Dir())
	}
	inCluster(t, nodetest.Options{Nodes: 1, ConfigOf: config}, func(t *testing.T, w world) {
		n := w.Node(1)
		pair, err := tls.LoadX509KeyPair(n.Dir()+"/tls.crt", n.Dir()+"/tls.key")
		check(t, err)
		l, err := n.ServeHTTP(8080, nil).Listen(t.Context(), ":8443")
		check(t, err)
		defer l.Close()
		site := http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) { fmt.Fprintf(out, "site [%s]", r.Host) })
		w.Go(func() { _ = http.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{pair}}), site) })
		test(t, w)
	})
}

func TestTheServerNameIsTheDefaultOfHost(t *testing.T) {
	const routes = `forward:
  - {method: plain, TLS, server_name: gateway, verbs: [PURGE]}
  - {method: passes, TLS, server_name: gateway, verbs: [PURGE], pass_headers: ["*"]}
  - {method: sets, TLS, server_name: gateway, verbs: [PURGE], headers: {Host: own}}
`
	inClusterWithHTTPS(t, routes, func(t *testing.T, w world) {
		for _, c := range []struct {
			method, host string
			status       int
			site         string
		}{
			{"plain", "127.0.0.1:7829", 200, "gateway"},
			{"plain", "gateway", 200, "gateway"},
			{"plain", "other", 422, "gateway"},
			{"passes", "127.0.0.1:7829", 200, "gateway"},
			{"passes", "other", 200, "other"},
			{"sets", "other", 200, "own"},
		} {
			status, text := w.send(w.Node(1), "PURGE /all/"+c.method, "Accept: text/plain\nHost: "+c.host+"\n", "")
			if status != c.status || !strings.Contains(text, "site ["+c.site+"]") {
				t.Errorf("%+v: status %d: %s", c, status, text)
			}
		}
		wantWords(t, "a command", w.must(w.Node(1), "multicall plain --header Host:gateway"), "site [gateway]")
	})
}

func TestCheckReadsTheCertificateFilesOfEachRoute(t *testing.T) {
	const routes = `forward:
  - {method: a, TLS, server_name: gateway}
  - {method: b, url: "https://127.0.0.1:8443/", ca_file: DIR/missing.crt, server_name: gateway}
  - {method: c, TLS, server_name: other}
  - {method: d, url: "http://127.0.0.1:8080/", health_url: "https://127.0.0.1:8443/", pinned_certificate_file: DIR/none}
`
	inClusterWithHTTPS(t, routes, func(t *testing.T, w world) {
		w.awaitOutput(w.Node(1), spread, "check", 6,
			"route b is valid", "missing.crt", "connections for c", "not other", "route d is valid")
	})
}
