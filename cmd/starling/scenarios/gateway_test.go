package scenarios

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

const passesAll = `forward:
  - {method: site, url: "http://127.0.0.1:8080/", verbs: [PURGE, POST], subpaths: true, pass_headers: ["*"]}
`

func TestPurgersAndWebhooksAreAdmitted(t *testing.T) {
	keys := "token: " + token
	config := func(*nodetest.Node) string {
		return passesAll + "gateway: {listen: ':7829', default_method: site, " + keys + "}"
	}
	inCluster(t, nodetest.Options{Nodes: 1, ConfigOf: config}, func(t *testing.T, w world) {
		serveSites(w)
		n := w.Node(1)
		const none = "Authorization:\n"
		basic := func(text string) string {
			return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(text)) + "\n"
		}
		signed := func(secret, body string) string {
			mac := hmac.New(sha256.New, []byte(secret))
			mac.Write([]byte(body))
			return fmt.Sprintf(none+"X-Hub-Signature-256: sha256=%x\n", mac.Sum(nil))
		}
		want := func(line, headers string, status int, part string) {
			t.Helper()
			got, text := w.send(n, line, headers, "body")
			if got != status || !strings.Contains(text, part) || strings.Contains(text, token) {
				t.Errorf("%s with %q: status %d, want %d and %q: %s", line, headers, got, status, part, text)
			}
		}
		gitlab := none + "X-Gitlab-Token: " + token + "\n"
		for _, headers := range []string{basic("a:" + token), signed(token, "body"), gitlab} {
			want("POST /hook?key=hush", headers, 200, "] body")
		}
		for _, headers := range []string{none, basic(":"), basic("a:b"), signed(token, "other"), signed("", "body")} {
			want("POST /hook", headers, 401, "NOT_ALLOWED")
		}
		want("PURGE /all/shoes", "X-Tags: a\n", 200, "PURGE gateway/all/shoes map[X-Tags:[a]]")
		want("PURGE /all/site/a", "", 200, "PURGE gateway/a ")
		want("PURGE http://shop/a?b", "", 200, "PURGE shop/a?b ")
		want("GET /healthz", none, 200, "joined")
		log := n.Log()
		if strings.Count(log, "gateway request") != 11 || strings.Contains(log, token) || strings.Contains(log, "hush") {
			t.Errorf("want one line without secrets for each request:\n%s", log)
		}
		own := w.dialGateway(n)
		defer own.Close()
		ip, _, _ := strings.Cut(own.LocalAddr().String(), ":")
		for network, status := range map[string]int{ip: 200, "127.9.0.0/16": 401} {
			keys = "trusted_networks: [" + network + "]"
			n.Reconfigure()
			w.Sleep(3 * time.Second)
			if got, text := w.exchange(own, "PURGE /", none, ""); got != status {
				t.Errorf("from %s with %s: status %d: %s", ip, network, got, text)
			}
			own = w.dialGateway(n)
			ip, _, _ = strings.Cut(own.LocalAddr().String(), ":")
		}
	})
}

func TestPurgesSurviveTheirCallerAndAnInstanceThatHangs(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, Config: passesAll + hasGateway}, func(t *testing.T, w world) {
		var arrived [3]atomic.Int32
		tags := strings.Repeat("t", 7<<10)
		for i, n := range w.Nodes() {
			n.ServeHTTP(8080, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if i == 2 {
					<-r.Context().Done()
				} else if r.Header.Get("X-Tags") == tags {
					arrived[i].Add(1)
				}
			}))
		}
		const purges = 200
		for range purges {
			c := w.dialGateway(w.Node(1))
			fmt.Fprintf(c, "PURGE /all/site/ HTTP/1.1\r\nHost: a\r\nX-Gitlab-Token: %s\r\nX-Tags: %s\r\n\r\n", token, tags)
			w.Sleep(10 * time.Millisecond)
			check(t, c.Close())
		}
		w.Sleep(time.Second)
		if arrived[0].Load() != purges || arrived[1].Load() != purges {
			t.Errorf("%d and %d of %d purges have arrived", arrived[0].Load(), arrived[1].Load(), purges)
		}
		w.Sleep(5 * time.Second)
		if n := strings.Count(w.Node(1).Log(), "node-3:timed_out"); n != purges {
			t.Errorf("%d of %d calls have run until their timeout", n, purges)
		}
		w.must(w.Node(1), "multicall site --node node-2 --header X-Tags:"+tags)
		if arrived[1].Load() != purges+1 {
			t.Error("the long header of the command has not arrived")
		}
	})
}

func TestARollingCallWaitsForHealth(t *testing.T) {
	quick.SkipHeavy(t)
	const route = `forward: [{method: reload, url: "http://localhost:8080/", health_url: "http://localhost:8080/health"}]`
	for _, c := range []struct {
		name     string
		from, to time.Duration // in which an instance is unhealthy after its reload
		options  string
		status   int
		reloads  int32
		text     string
	}{
		{"restarts", time.Second, 15 * time.Second, "", 200, 2, `"replied":2`},
		{"dies", time.Second, time.Hour, "", 502, 1, "health_url returns the status 503"},
		{"dies in the pause", 8 * time.Second, time.Hour, "&starling-pause=10s", 502, 1, `"unhealthy"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 2, Config: hasGateway + route}, func(t *testing.T, w world) {
				var reloads atomic.Int32
				var last atomic.Int64
				for _, n := range w.Nodes() {
					n.ServeHTTP(8080, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
						since := time.Since(time.Unix(0, last.Load()))
						if r.URL.Path != "/health" {
							if reloads.Add(1) > 1 && since < c.to {
								t.Error("a batch has begun before the last one was healthy")
							}
							last.Store(time.Now().UnixNano())
						} else if c.from <= since && since < c.to {
							out.WriteHeader(http.StatusServiceUnavailable)
						}
					}))
				}
				status, text := w.send(w.Node(1), "POST /all/reload?starling-batch=1"+c.options, "", "")
				text = strings.ReplaceAll(text, ": 2", ":2")
				if status != c.status || reloads.Load() != c.reloads || !strings.Contains(text, c.text) {
					t.Errorf("status %d after %d reloads: %s", status, reloads.Load(), text)
				}
			})
		})
	}
}

func TestAnInterruptedRollingCallReportsWhatHasRun(t *testing.T) {
	quick.SkipHeavy(t)
	for body, want := range map[string][]string{
		"":            {"node-1 replied yes", "node-2 not_attempted no", "node-3 not_attempted no"},
		"hang node-2": {"node-1 replied yes", "node-2 abandoned maybe", "node-3 not_attempted no"},
	} {
		inCluster(t, nodetest.Options{Nodes: 3, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
			serveSites(w)
			line := "POST /all/clear?starling-batch=1&starling-timeout=9m"
			if body == "" {
				line += "&starling-pause=9m"
			}
			n, done := w.Node(3), make(chan string)
			c := w.dialGateway(n)
			fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s",
				line, token, len(body), body)
			w.Sleep(time.Second)
			check(t, c.Close())
			w.Sleep(time.Second)
			wantWords(t, "the log", n.Log(), "the caller disconnected", "executed", "node-3:not_attempted")

			w.Go(func() { _, text := w.send(n, line, "Accept: text/plain\n", body); done <- text })
			w.Sleep(time.Second)
			n.Stop()
			wantWords(t, "the response", <-done, want...)
		})
	}
}

func TestTheRollingCallOfAWebhookContinuesWithoutItsCaller(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		mac := hmac.New(sha256.New, []byte(token))
		for _, headers := range []string{
			fmt.Sprintf("X-Hub-Signature-256: sha256=%x", mac.Sum(nil)), "X-Gitlab-Token: " + token,
			"X-Gitea-Event: push\r\nAuthorization: Bearer " + token,
		} {
			c := w.dialGateway(w.Node(1))
			fmt.Fprintf(c, "POST /all/clear?starling-batch=1&starling-pause=20s HTTP/1.1\r\nHost: a\r\n%s\r\n\r\n", headers)
			w.Sleep(10 * time.Second)
			check(t, c.Close())
			w.Sleep(time.Minute)
			if n := requests.Swap(0); n != 3 {
				t.Errorf("with %q, %d of 3 instances got the request", headers, n)
			}
		}
	})
}

func TestAnAsynchronousRequestHasItsOutcomeInTheLog(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		const line = "POST /all/clear?starling-batch=1&starling-pause=20s&starling-async=true"
		for _, c := range []struct {
			body     string
			requests int32
			log      []string
		}{
			{"", 3, []string{"status=202", "ok=true outcome=all", "executed=node-1,node-2,node-3"}},
			{"fail node-2", 2, []string{"did not wait for the results", "failed=node-2:app_error,node-3:not_attempted"}},
		} {
			began := time.Now()
			status, text := w.send(w.Node(1), line, "", c.body)
			if status != http.StatusAccepted || text != `{"accepted":true}` || time.Since(began) > spread {
				t.Errorf("status %d after %v: %s", status, time.Since(began), text)
			}
			w.Sleep(time.Minute)
			if n := requests.Swap(0); n != c.requests {
				t.Errorf("%d requests, want %d", n, c.requests)
			}
			wantWords(t, "the log", w.Node(1).Log(), c.log...)
		}
	})
}

func TestResultsKeepTheResponse(t *testing.T) {
	const route = `forward: [{method: m, url: "http://localhost:8080/", return_headers: [x-count], timeout: 20s}]`
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasGateway + route}, func(t *testing.T, w world) {
		w.Node(1).ServeHTTP(8080, http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
			time.Sleep(10 * time.Second) // longer than the default timeout
			out.Header().Set("Content-Type", "application/health+json")
			out.Header().Set("X-Count", "7")
			out.Header().Set("Set-Cookie", "a")
			out.WriteHeader(http.StatusAccepted)
			fmt.Fprint(out, `{"up":true}`)
		}))
		_, text := w.send(w.Node(1), "POST /all/m", "Accept: text/plain, application/json\n", "")
		wantWords(t, "the result", text, `"ok":true`, `{"status":202,"headers":{"X-Count":"7"}}`, `"json":{"up":true}`)
		wantWords(t, "the result", text, `"eyJ1cCI6dHJ1ZX0="`, "health+json")
		table := w.must(w.Node(1), "multicall m --batch 1 --timeout 1m")
		wantWords(t, "the table", oneLine(table), "NODE VERDICT EXECUTED STAGE")
	})
}

func TestURLsWithInvalidEscapesArePurged(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, Config: passesAll + hasGateway}, func(t *testing.T, w world) {
		// Like a cache, this application does not decode the URL. It returns the first line of the request.
		l, err := w.Node(1).ServeHTTP(8081, nil).Listen(t.Context(), ":8080")
		check(t, err)
		w.Go(func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				line, _ := bufio.NewReader(c).ReadString('\r')
				fmt.Fprint(c, "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n", line)
				_ = c.Close()
			}
		})
		defer l.Close()
		c := w.dialGateway(w.Node(1))
		defer c.Close()
		for _, path := range []string{"/100%", "/a%20b", "/%zz/a%20b?c=%", "/100_", "/50%-off"} {
			status, text := w.exchange(c, "PURGE /all/site"+path, "", "PURGE /% HTTP/1.1\r\n")
			if status != http.StatusOK || !strings.Contains(text, "PURGE "+path+" HTTP") {
				t.Errorf("%s: status %d: %s", path, status, text)
			}
			w.Sleep(time.Second)
		}
	})
}
