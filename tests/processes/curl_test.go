package processes

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// curl makes the same request as the example in the README, only with curl. It returns the HTTP status and the response.
// If curl is not installed, Go sends the same request over HTTP/1.1.
func curl(t *testing.T, b *localcluster.Node, method, body string) (status string, answer map[string]any) {
	t.Helper()
	url := "http://localhost/starling.v1.RpcService/" + method
	var said []byte
	if _, err := exec.LookPath("curl"); err == nil {
		out, err := exec.CommandContext(t.Context(), "curl", "--silent", "--show-error", "--unix-socket", b.Socket(),
			"-H", "content-type: application/json", "-d", body, "-w", "\n%{http_code}", url).CombinedOutput()
		if err != nil {
			t.Errorf("curl: %v: %s", err, out)
			return "", nil
		}
		end := strings.LastIndex(string(out), "\n")
		said, status = out[:end], string(out[end+1:])
	} else {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", b.Socket())
		}
		transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			t.Error(err)
			return "", nil
		}
		r.Header.Set("Content-Type", "application/json")
		res, err := transport.RoundTrip(r)
		if err != nil {
			t.Errorf("post %s: %v", method, err)
			return "", nil
		}
		defer func() { _ = res.Body.Close() }()
		if said, err = io.ReadAll(res.Body); err != nil {
			t.Errorf("post %s: %v", method, err)
		}
		status = strconv.Itoa(res.StatusCode)
	}
	if err := json.Unmarshal(said, &answer); err != nil {
		t.Errorf("%v: %s", err, said)
	}
	return status, answer
}

// at returns the element of decoded JSON at a path of keys.
func at(v any, keys ...string) any {
	for _, k := range keys {
		m, _ := v.(map[string]any)
		v = m[k]
	}
	return v
}

// verdictsOf returns the verdicts of a response by node name.
func verdictsOf(t *testing.T, answer map[string]any) map[string]string {
	t.Helper()
	list, _ := answer["verdicts"].([]any)
	by := map[string]string{}
	for _, v := range list {
		name, _ := at(v, "name").(string)
		if _, twice := by[name]; twice {
			t.Errorf("%s has two verdicts", name)
		}
		text, _ := at(v, "payload", "text").(string)
		verdict, _ := at(v, "verdict").(string)
		executed, _ := at(v, "executed").(string)
		by[name] = verdict + " " + executed + " " + text
	}
	return by
}

func TestCurlAloneAsksAndServes(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3})
	status, answer := curl(t, w.Node(1), "Multicall", `{"method":"demo.echo","payload":{"text":"hi"}}`)
	by := verdictsOf(t, answer)
	for _, b := range w.Nodes() {
		if want := "replied yes hi from " + b.Name; by[b.Name] != want {
			t.Errorf("%s: %q, want %q", b.Name, by[b.Name], want)
		}
	}
	if status != "200" || len(by) != 3 || at(answer, "summary", "replied") != 3.0 {
		t.Errorf("HTTP %s: %v", status, answer)
	}

	// The test now serves a method. The first poll registers the server. The following requests must contain the lease from its
	// response.
	_, first := curl(t, w.Node(2), "Poll", `{"methods":["test.shout"],"wait":"10ms"}`)
	lease, _ := at(first, "lease").(string)
	if lease == "" {
		t.Fatalf("no lease: %v", first)
	}
	asked := make(chan map[string]any, 1)
	go func() {
		_, answer := curl(t, w.Node(2), "Multicall", `{"method":"test.shout","payload":{"text":"hi"},"timeout":"60s"}`)
		asked <- answer
	}()
	_, work := curl(t, w.Node(2), "Poll", `{"lease":"`+lease+`","wait":"60s"}`)
	id, _ := at(work, "request", "id").(float64)
	text, _ := at(work, "request", "payload", "text").(string)
	if id == 0 || text != "hi" {
		t.Fatalf("no request: %v", work)
	}
	if status, late := curl(t, w.Node(2), "Respond",
		fmt.Sprintf(`{"lease":%q,"reply":{"id":%v,"payload":{"text":%q}}}`, lease, id, strings.ToUpper(text))); status != "200" || late["late"] != false {
		t.Errorf("respond: HTTP %s: %v", status, late)
	}
	by = verdictsOf(t, <-asked)
	want := map[string]string{
		"node-1": "no_handler no ", "node-2": "replied yes HI", "node-3": "no_handler no ",
	}
	for name, v := range want {
		if by[name] != v {
			t.Errorf("%s: %q, want %q", name, by[name], v)
		}
	}
}
