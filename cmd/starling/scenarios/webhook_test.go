package scenarios

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/extras/gateway"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestEachSenderOfWebhooksIsAdmittedOnlyWithItsSecret(t *testing.T) {
	const (
		key  = "the key in a token from GitLab.."
		form = "Content-Type: application/x-www-form-urlencoded\n"
	)
	config := fmt.Sprintf("%sgateway: {listen: ':7829', default_method: clear, token: %q, accept_token: whsec_%s}",
		hasRoutes, token, base64.StdEncoding.EncodeToString([]byte(key)))
	inCluster(t, nodetest.Options{Nodes: 1, Config: config}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		sign := func(key, text string) []byte {
			mac := hmac.New(sha256.New, []byte(key))
			mac.Write([]byte(text))
			return mac.Sum(nil)
		}
		gitea := func(key string) string { return fmt.Sprintf("X-Gitea-Signature: %x\n", sign(key, "{}")) }
		gitlab := func(key string, age time.Duration) string {
			at := time.Now().Add(-age).Unix()
			sum := base64.StdEncoding.EncodeToString(sign(key, fmt.Sprintf("7.%d.{}", at)))
			return fmt.Sprintf("webhook-id: 7\nwebhook-timestamp: %d\nwebhook-signature: v2,a v1,%s\n", at, sum)
		}
		want := func(status int, headers, body string) {
			t.Helper()
			got, text := w.send(w.Node(1), "POST /", "Authorization:\n"+headers, body)
			if ran := requests.Swap(0) == 1; got != status || ran != (status == http.StatusOK) {
				t.Errorf("%q with %q: status %d, want %d: %s", body, headers, got, status, text)
			}
		}
		github := fmt.Sprintf("X-Hub-Signature: sha1=00\nX-Hub-Signature-256: sha256=%x\n", sign(token, "{}"))
		bitbucket := fmt.Sprintf("X-Event-Key: repo:push\nX-Hub-Signature: sha256=%x\n", sign(token, "{}"))
		for headers, body := range map[string]string{
			github: "{}", bitbucket: "{}", gitlab(key, time.Minute): "{}",
			gitea(token): "{}", form + gitea(token): "payload=%7B%7D",
		} {
			want(http.StatusOK, headers, body)
			want(http.StatusUnauthorized, headers, body+"&a=b")
		}
		for _, headers := range []string{
			gitea("wrong"), gitea(""), gitlab("wrong", 0), gitlab("", 0), gitlab(key, time.Hour), gitlab(key, -time.Hour),
			"X-Hub-Signature: sha256=\n", "X-Gitea-Signature: z\n", "X-Gitlab-Token: wrong\n", "X-Event-Key: repo:push\n",
		} {
			want(http.StatusUnauthorized, headers, "{}")
		}
	})
}

// serveSlowly lets each request take a second. The function returns the bodies in the order in which their requests
// began, and how many ran at the same time, since it was last called.
func serveSlowly(w world) func() (bodies string, most int) {
	var mu sync.Mutex
	var seen []string
	var running, peak int
	for _, n := range w.Nodes() {
		n.ServeHTTP(8080, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			mu.Lock()
			seen = append(seen, string(body))
			running++
			peak = max(peak, running)
			mu.Unlock()
			time.Sleep(time.Second)
			mu.Lock()
			running--
			mu.Unlock()
		}))
	}
	return func() (string, int) {
		mu.Lock()
		defer mu.Unlock()
		defer func() {
			seen = nil
			peak = 0
		}()
		return strings.Join(seen, ""), peak
	}
}

func TestRollingCallsOfWebhooksRunOneAfterAnother(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
		report := serveSlowly(w)
		const async = "Starling-Async: true\n"
		const webhook = "X-Github-Event: push\n"
		for _, c := range []struct {
			headers []string
			most    int
		}{
			{[]string{async, webhook, async, webhook}, 1},
			{[]string{async + "Starling-Node: node-1,node-2\n", webhook + "Starling-Node: node-2,node-1\n"}, 1},
			{[]string{async + "Starling-Node: node-1\n", async + "Starling-Node: node-2\n"}, 2},
			{[]string{async, ""}, 2}, // a caller that waits can keep its calls apart
		} {
			for i, headers := range c.headers {
				w.Go(func() { w.send(w.Node(1), "POST /all/clear?starling-batch=1", headers, fmt.Sprint(i)) })
				w.Sleep(300 * time.Millisecond)
			}
			w.Sleep(20 * time.Second)
			bodies, most := report()
			isInOrder := slices.IsSorted([]byte(bodies)) && len(bodies) == 2*len(c.headers)
			if most != c.most || (most == 1 && !isInOrder) {
				t.Errorf("%q: the requests were %q, and %d ran at once, want %d", c.headers, bodies, most, c.most)
			}
		}
	})
}

func TestTheQueueOfRollingCallsHasALimitAndAStopLogsIt(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, Config: hasRoutes + hasGateway}, func(t *testing.T, w world) {
		_, requests := serveSites(w)
		const line = "POST /all/clear?starling-batch=1&starling-pause=9m&starling-async=true"
		n := w.Node(1)
		for i := range 1 + gateway.WaitingMax {
			if status, text := w.send(n, line, "", ""); status != http.StatusAccepted {
				t.Fatalf("request %d has the status %d: %s", i, status, text)
			}
		}
		if status, text := w.send(n, line, "", ""); status != http.StatusTooManyRequests {
			t.Errorf("with a full queue, the status is %d: %s", status, text)
		}
		w.Sleep(time.Second)
		n.Stop()
		logged := 0
		for line := range strings.Lines(n.Log()) {
			if strings.Contains(line, "gateway request refused") && strings.Contains(line, "waited for an earlier one") {
				logged++
			}
		}
		if logged != gateway.WaitingMax || requests.Load() != 1 {
			t.Errorf("%d calls are logged, and %d requests ran:\n%s", logged, requests.Load(), n.Log())
		}
	})
}
