package scenarios

import (
	"bufio"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/extras/gateway"
	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	token      = "0123456789-token"
	hasGateway = "gateway: {listen: ':7829', token: " + token + "}\n"
	hasRoutes  = `forward:
  - {method: clear, url: "http://127.0.0.1:8080/clear"}
  - {method: site, url: "http://127.0.0.1:8080/site/", verbs: [PURGE, BAN], subpaths: true, headers: {X-Key: key}, pass_headers: [Host, X-Tag, X-Key, Authorization]}
`
)

// serveSites starts an HTTP server at each node that describes the request. It fails or hangs if the body names the node, as in "fail node-2".
func serveSites(w world) (servers []*memnet.Host, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	for _, n := range w.Nodes() {
		servers = append(servers, n.ServeHTTP(8080, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			body, _ := io.ReadAll(r.Body)
			switch {
			case strings.Contains(string(body), "hang "+n.Name):
				<-r.Context().Done()
			case strings.Contains(string(body), "fail "+n.Name):
				http.Error(out, "<b>\x1b[2Jwrong", http.StatusInternalServerError)
			default:
				for _, name := range []string{"Content-Length", "User-Agent"} {
					r.Header.Del(name)
				}
				fmt.Fprintf(out, "%s %s%s %v %s", r.Method, r.Host, r.RequestURI, r.Header, body)
			}
		})))
	}
	return servers, requests
}

// send sends a raw request to the gateway of a node. It adds the token unless the headers have another one.
func (w world) send(n *nodetest.Node, line, headers, body string) (status int, text string) {
	w.t.Helper()
	c := w.dialGateway(n)
	defer c.Close()
	return w.exchange(c, line, headers, body)
}

func (w world) dialGateway(n *nodetest.Node) net.Conn {
	w.t.Helper()
	c, err := w.Outsider().Dial(w.t.Context(), strings.Replace(n.Address(), ":7827", ":7829", 1))
	check(w.t, err)
	return c
}

func (w world) exchange(c net.Conn, line, headers, body string) (status int, text string) {
	w.t.Helper()
	for name, value := range map[string]any{"Authorization": "Bearer " + token, "Content-Length": len(body), "Host": "gateway"} {
		if !strings.Contains(headers, name+":") {
			headers += fmt.Sprint(name, ": ", value, "\n")
		}
	}
	_, _ = fmt.Fprintf(c, "%s HTTP/1.1\r\n%s\r\n%s", line, headers, body) // the gateway can refuse it earlier
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	check(w.t, err)
	defer r.Body.Close()
	if r.StatusCode == http.StatusTooManyRequests && r.Header.Get("Retry-After") == "" {
		w.t.Error("the status 429 has no Retry-After")
	}
	all, err := io.ReadAll(r.Body)
	check(w.t, err)
	return r.StatusCode, oneLine(string(all))
}

func TestForwardedCallsHaveTrueResults(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, Config: hasRoutes + "api: {rules: [{name: clear, serve_uids: []}]}"}, func(t *testing.T, w world) {
		servers, requests := serveSites(w)
		wantWords(t, "check", oneLine(w.must(w.Node(4), "status -o json")), "accepts connections for clear, site")
		servers[3].Kill()
		r, err := w.Node(1).Client().Multicall(t.Context(), "clear", client.Text("fail node-2, hang node-3"))
		check(t, err)
		if got := outcomes(r.Verdicts); got != "replied/yes app_error/yes timed_out/maybe no_handler/no" || requests.Load() != 3 {
			t.Fatalf("%d requests; results: %+v", requests.Load(), r.Verdicts)
		}
		if e := r.Verdicts[1].Err; e.Code != "http_500" || !strings.Contains(e.Details.String(), "wrong") {
			t.Errorf("the error: %+v", e)
		}
		w.awaitOutput(w.Node(4), spread, "check", 6, "127.0.0.1:8080", "connection refused")

		said := w.must(w.Node(1),
			"multicall site --node node-2 --verb ban --path /a%20b?c=d --header X-Tag:t --header X-Key:mine")
		wantWords(t, "the request", said, "BAN 127.0.0.1:8080/site/a%20b?c=d map[X-Key:[key] X-Tag:[t]]")
		for _, wrong := range [][3]string{
			{"site", "http.method", "DELETE"}, {"site", "http.path", "/../admin"}, {"site", "http.header.x-tag", "a\r\nX-Admin: 1"}, {"clear", "http.path", "?all"},
			{"site", "http.method", "(too long) 9"},
		} {
			v, err := w.Node(1).Client().Call(t.Context(), "node-2", wrong[0], client.Payload{}, client.Metadata(wrong[1], wrong[2]))
			if check(t, err); v.Verdict != client.Rejected || v.Executed != client.No || requests.Load() != 4 {
				t.Errorf("%q: %+v", wrong, v)
			}
		}

		// A header that the route does not pass never keeps the request from being sent.
		said = w.must(w.Node(1), "multicall clear --node node-2 --header X-Other:o")
		wantWords(t, "a POST", oneLine(said), "node-2 replied", "map[]", "drop the header X-Other")
		w.must(w.Node(1), "multicall site --node node-2 --header X-Other:o")
		said, _ = w.run(w.Node(1), "multicall site --node node-2 --header X-Other:o --header Xkey:k")
		wantWords(t, "a PURGE", oneLine(said), "node-2 app_error yes", "without the headers Xkey,")
	})
}

func TestARouteServesMoreRequestsThanItHasWorkers(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasRoutes}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		c, failures := w.Node(1).Client(), make(chan string)
		const calls = 200
		for i := range calls {
			w.Go(func() {
				text, want, timeout := fmt.Sprint("call ", i, "."), client.Replied, time.Minute
				if i%4 == 0 {
					text, want, timeout = "hang node-1", client.TimedOut, time.Duration(1+i%3)*time.Second
				}
				v, err := c.Call(t.Context(), "node-1", "clear", client.Text(text), client.Timeout(timeout))
				if err != nil || v.Verdict != want || v.OK() && !strings.HasSuffix(v.Payload.String(), text) {
					failures <- fmt.Sprintf("%s: %+v, %v", text, v, err)
				} else {
					failures <- ""
				}
			})
		}
		for range calls {
			if failure := <-failures; failure != "" {
				t.Error(failure)
			}
		}
		if n := requests.Load(); n != calls {
			t.Errorf("%d requests for %d calls", n, calls)
		}
	})
}

func TestRoutesAndTokensChangeWithoutARestart(t *testing.T) {
	config := hasRoutes + hasGateway
	inCluster(t, nodetest.Options{Nodes: 1, ConfigOf: func(*nodetest.Node) string { return config }}, func(t *testing.T, w world) {
		n, release, done := w.Node(1), make(chan struct{}), make(chan int)
		n.ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
		w.Go(func() { status, _ := w.send(n, "POST /all/clear?starling-timeout=1m", "", ""); done <- status })
		w.Sleep(time.Second)
		file := n.WriteFile("token", "the-second-token\n")
		config = "forward: [{method: other, url: 'http://localhost:8080/'}]\ngateway: {listen: ':7829', token: 'file:" + file + "', methods: [other, demo.*]}"
		n.Reconfigure()
		w.Sleep(5 * time.Second)
		close(release)
		if status := <-done; status != http.StatusOK {
			t.Errorf("the request of the removed route: status %d", status)
		}
		n.WriteFile("token", "the-third-token!\n")
		w.Sleep(3 * time.Second)
		for request, want := range map[[2]string]int{
			{"POST /all/other", token}: 401, {"POST /all/other", "the-second-token"}: 401, {"POST /all/other", "the-third-token!"}: 200,
			{"POST /all/clear", "the-third-token!"}: 403, {"POST /all/demo.echo", "the-third-token!"}: 200, {"GET /all/demo.echo", "the-third-token!"}: 405,
		} {
			if status, text := w.send(n, request[0], "Authorization: Bearer "+request[1]+"\n", ""); status != want {
				t.Errorf("%v: status %d, want %d: %s", request, status, want, text)
			}
		}
		if status := w.must(n, "status -o json"); strings.Contains(status, "forward:clear") || strings.Contains(n.Log(), "-token") || strings.Contains(n.Log(), "need a restart") {
			t.Errorf("status: %s\nlog: %s", status, n.Log())
		}
	})
}

// routesExceptOnNode1 gives node-1 only the gateway, like a pod of another service.
func routesExceptOnNode1(n *nodetest.Node) string {
	if n.Name == "node-1" {
		return hasGateway
	}
	return hasRoutes
}

func TestTheGatewayCallsAllInstances(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4, ConfigOf: routesExceptOnNode1}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		const table = "Accept: text/plain\n"
		long := strings.Repeat("a", 8<<10)
		for _, c := range []struct {
			line, headers, body string
			status, requests    int
			text                string
		}{
			{"POST /all/clear?starling-batch=1&starling-stream=true", table, "", 202, 3, "NODE VERDICT EXECUTED STAGE"},
			{
				"PURGE /all/site/a%20b?x=1&starling-node=node-2&y", table + "Host: shop\nX-Tag: t\nCookie: c\n", "body", 200, 1,
				"PURGE shop/site/a%20b?x=1&y map[X-Key:[key] X-Tag:[t]] body",
			},
			{"PURGE /all/site", table + "X-Tag: " + token + "\n", "", 422, 3, "map[X-Key:[key]]"},
			{"POST /all/clear", table, "fail node-3", 502, 3, "http_500: <b>\ufffd[2Jwrong"},
			{"POST /all/clear", "Starling-Timeout: 1s\n", "hang node-3", 502, 3, "1 of 3 nodes did not succeed"},
			{"POST /all/clear?starling-batch=34%&starling-pause=1m", table, "fail node-3", 502, 2, "node-4 not_attempted no"},
			{
				"POST /all/clear?starling-batch=1&starling-stream=true", "Host: localhost\n", "fail node-2", 202, 1,
				`{"ok":false,"problem":"3 of 3 nodes did not succeed","end"`,
			},
			{"POST /all/clear?starling-expect=4", "", "", 503, 3, "3 of 4 expected"},
			{"POST /all/clear?starling-serving=*", table, "", 502, 3, "node-1 no_handler no"},
			{"POST /all/clear?starling-zone=none", "", "", 503, 0, "no node was called"},
			{"GET /all/clear", "", "", 400, 0, "the route allows POST"},
			{"POST /all/clear", "Authorization: Bearer \n", "", 401, 0, "NOT_ALLOWED"},
			{"POST /all/clear", "Authorization: Bearer " + token + "x\n", "", 401, 0, "NOT_ALLOWED"},
			{"POST /all/demo.echo", "", "", 403, 0, "no member forwards"},
			{"POST /all/starling.ping", "", "", 403, 0, "no member forwards"},
			{"POST /starling.v1.RpcService/Multicall", "", "", 404, 0, "/all/METHOD"},
			{"PURGE /all/site/../clear", "", "", 400, 0, "segments"},
			{"PURGE /all/site/a%2Fb//%e9?", "", "", 200, 3, "/site/a%2Fb//%e9? "},
			{"PURGE /all/site/", "Cf-Ray: r\nXkey: k\n", "", 422, 3, `without the headers Xkey, so`},
			{"PURGE /all/site/", "Cf-Ray: r\nX-Other: o\n", "", 200, 3, `"dropped_headers":["Cf-Ray","X-Other"]`},
			{"POST /all/clear?starling-async=true&starling-batch=x", "", "", 400, 0, "rolling.batch"},
			{"POST /all/clear?starling-async=true&starling-stream=true", "", "", 400, 0, "exclude each other"},
			{"POST /all/clear", "X-Other: o\n", "", 200, 3, `"dropped_headers":["Host","X-Other"]`},
			{"POST /all/clear", "Host: gateway:7829\n", "", 200, 3, `"problem":"","verdicts":[{"http":{"status":200`},
			{"PURGE /all/site/?t=" + token, "", "", 400, 0, "contains the token"},
			{"PURGE /all/site/?starling_batch=1", "", "", 400, 0, "unknown option"},
			{"PURGE /all/site/?starling-zone=", "", "", 400, 0, "empty"},
			{"PURGE /all/site/?starling-pause=1s", "", "", 400, 0, "rolling.batch"},
			{"PURGE /all/site/" + long, "", "", 200, 3, "/site/" + long + " "},
			{"PURGE /all/site", "X-Tag: " + long + "\n", "body", 200, 3, "X-Tag:[" + long + "]] body"},
			{"PURGE /all/site", "X: " + strings.Repeat("a", 2*gateway.HeaderBytes) + "\n", "", 431, 0, ""},
			{"POST /all/clear", "Content-Length: 99000000\n", "", 413, 0, "api.message_max"},
			{"POST /all/clear", "Content-Length: 10\n", "slow", 408, 0, "did not arrive"},
		} {
			requests.Store(0)
			status, text := w.send(w.Node(1), c.line, c.headers, c.body)
			if status != c.status || int(requests.Load()) != c.requests || !strings.Contains(text, c.text) || strings.Contains(text, token) {
				t.Errorf("%.60s: status %d after %d requests, want %d after %d and %q: %s", c.line, status, requests.Load(), c.status, c.requests, c.text, text)
			}
			if strings.HasPrefix(text, "{") && status != http.StatusAccepted && !json.Valid([]byte(text)) {
				t.Errorf("%.60s: invalid JSON: %s", c.line, text)
			}
		}
	})
}

func TestClientsCannotOverloadTheGateway(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
		n, release, statuses := w.Node(1), make(chan struct{}), make(chan int, gateway.RequestsMax)
		n.ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
		for range gateway.RequestsMax {
			w.Go(func() { status, _ := w.send(n, "POST /all/clear?starling-timeout=1m", "", ""); statuses <- status })
			synctest.Wait()
		}
		w.Sleep(time.Second)
		var open atomic.Int32
		for range gateway.SpareMax + 20 {
			c := w.dialGateway(n)
			open.Add(1)
			w.Go(func() { _, _ = io.Copy(io.Discard, c); open.Add(-1) })
		}
		w.Sleep(3 * time.Second)
		status, text := w.send(n, "POST /all/clear", "", "")
		if status != http.StatusTooManyRequests || open.Load() > gateway.SpareMax {
			t.Errorf("status %d with %d silent connections: %s", status, open.Load(), text)
		}
		if w.Sleep(11 * time.Second); open.Load() > 0 {
			t.Errorf("%d silent connections stay open", open.Load())
		}
		close(release)
		for range gateway.RequestsMax {
			if status := <-statuses; status != http.StatusOK {
				t.Fatalf("an open call has the status %d", status)
			}
		}
	})
}

// writeCertificate writes a self-signed certificate for the name gateway, and returns the configuration that trusts it.
func writeCertificate(t *testing.T, n *nodetest.Node) *tls.Config {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"gateway"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	check(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	n.WriteFile("tls.crt", string(text))
	n.WriteFile("tls.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	trust := &tls.Config{ServerName: "gateway", RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	trust.RootCAs.AppendCertsFromPEM(text)
	return trust
}

func TestTheGatewayUsesTheCurrentCertificate(t *testing.T) {
	withTLS := func(n *nodetest.Node) string {
		writeCertificate(t, n)
		return fmt.Sprintf("gateway: {listen: ':7829', token: %s, certificate_file: %s/tls.crt, key_file: %[2]s/tls.key}", token, n.Dir())
	}
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasRoutes, ConfigOf: withTLS}, func(t *testing.T, w world) {
		serveSites(w)
		trust := writeCertificate(t, w.Node(1))
		w.Sleep(5 * time.Second)
		if status, text := w.exchange(tls.Client(w.dialGateway(w.Node(1)), trust), "POST /all/clear", "", ""); status != http.StatusOK {
			t.Errorf("status %d: %s", status, text)
		}
	})
}

func TestAnIncompleteListIsNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 2, Config: hasRoutes + hasGateway}), t}
		n := w.Node(1)
		serveSites(w)
		n.Start() // discovery also names node-2
		w.awaitOutput(n, 2*time.Minute, "multicall clear --batch 1", 3, "1 of 1 replied", "incomplete")
		for line, want := range map[string]string{
			"POST /all/clear": "incomplete", "POST /all/clear?starling-batch=1": "incomplete", "POST /all/unknown": "NOT_JOINED",
		} {
			if status, text := w.send(n, line, "", ""); status != http.StatusServiceUnavailable || !strings.Contains(text, want) {
				t.Errorf("%s: status %d: %s", line, status, text)
			}
		}
	})
}

func TestCheckFindsAMethodWithARouteAndAHandler(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasRoutes}, func(t *testing.T, w world) {
		serveSites(w)
		if said, _ := w.run(w.Node(1), "check"); strings.Contains(said, "only the route") {
			t.Errorf("without a handler:\n%s", said)
		}
		w.Node(1).Connect(client.Options{Application: "shop"}).Serve("clear", nodetest.Echo)
		w.awaitFinding(w.Node(1), time.Second, "only the route serves clear", "shop serves it too")
	})
}
