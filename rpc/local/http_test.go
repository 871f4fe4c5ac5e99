package local

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAResponseInJSONHasTheNamesOfTheReference(t *testing.T) {
	s := newSidecar(t)
	s.serve("demo.echo", echo)
	code, got := s.post("Multicall", `{"method":"demo.echo","payload":{"text":"hi"},"minReplies":0}`)
	if code != 200 {
		t.Fatalf("HTTP %d: %v", code, got)
	}
	for i, name := range []string{"a", "b", "c"} {
		v := at(t, got, "verdicts", i)
		if at(t, v, "name") != name || at(t, v, "verdict") != "replied" || at(t, v, "executed") != "yes" ||
			at(t, v, "stage") != "finished" || at(t, v, "payload", "text") != "hi" || at(t, v, "reason") != "" {
			t.Errorf("result %d: %v", i, v)
		}
		if _, ok := at(t, v, "elapsed_seconds").(float64); !ok {
			t.Errorf("elapsed_seconds is not a number: %v", v)
		}
	}
	if at(t, got, "snapshot", "size") != 3.0 || at(t, got, "summary", "replied") != 3.0 || at(t, got, "snapshot", "coverage") != 1.0 || at(t, got, "summary", "executed_maybe") != 0.0 {
		t.Errorf("snapshot and summary: %v %v", at(t, got, "snapshot"), at(t, got, "summary"))
	}
}

func TestAJSONPayloadStaysJSON(t *testing.T) {
	s := newSidecar(t)
	_, got := s.post("Multicall", `{"method":"x","payload":{"json":{"n":1,"s":"<"}},"targets":{"nodes":["b"]}}`)
	if at(t, got, "verdicts", 0, "payload", "json", "s") != "<" || at(t, got, "verdicts", 0, "payload", "content_type") != "application/json" {
		t.Errorf("got %v", got)
	}
}

func TestAnUnknownMethodIsReportedByTheNode(t *testing.T) {
	s := newSidecar(t)
	_, got := s.post("Call", `{"node":"a","method":"nope"}`)
	if v := at(t, got, "verdict"); at(t, v, "verdict") != "no_handler" || at(t, v, "executed") != "no" || !strings.Contains(at(t, v, "reason").(string), "nope") {
		t.Errorf("got %v", v)
	}
}

func TestErrorsExplainTheMistake(t *testing.T) {
	s := newSidecar(t, func(c *rpc.Config, _ *Socket) { c.MessageMax, c.QueueBytes, c.ReplyBytes = 2048, 4096, 4096 })
	for _, c := range []struct {
		name, method, body string
		code               int
		reason             string
		contains           []string
	}{
		{"unknown field", "Multicall", `{"metod":"x"}`, 400, "", []string{`"metod"`, "method, payload"}},
		{"unknown field of a payload", "Multicall", `{"method":"x","payload":{"txt":"a"}}`, 400, "", []string{`"txt"`, "text | data"}},
		{"a field beside targets", "Multicall", `{"require":"serving"}`, 400, "", []string{"targets {", " require"}},
		{"a field in targets", "Abcast", `{"targets":{"serving":"x"}}`, 400, "", []string{"targets {", " handler"}},
		{"a field in rolling", "Multicall", `{"rolling":{"size":"1"}}`, 400, "", []string{"rolling {batch"}},
		{"invalid JSON", "Multicall", `{`, 400, "", []string{"unexpected end of JSON input"}},
		{"no method", "Multicall", `{}`, 400, "BAD_REQUEST", []string{"method"}},
		{"payload over the limit", "Multicall", `{"method":"x","payload":{"text":"` + strings.Repeat("x", 2049) + `"}}`, 400, "PAYLOAD_TOO_LARGE", []string{"2049", "2048", "message_max"}},
		{"request far over the limit", "Multicall", `{"method":"x","payload":{"text":"` + strings.Repeat("x", 2<<20) + `"}}`, 400, "PAYLOAD_TOO_LARGE", []string{"2048", "message_max"}},
		{"misspelled node", "Call", `{"node":"bb","method":"x"}`, 404, "NODE_UNKNOWN", []string{`"bb"`, "did you mean b?"}},
		{"a duration as a number", "Multicall", `{"method":"x","timeout":5}`, 400, "", []string{"timeout", `"500ms"`}},
		{"a duration as a number", "Poll", `{"wait":5}`, 400, "", []string{"wait", `"500ms"`}},
		{"a duration without a unit", "Multicall", `{"method":"x","timeout":"5"}`, 400, "BAD_REQUEST", []string{"timeout", `"500ms"`}},
		{"a timeout of 0", "Multicall", `{"method":"x","timeout":"0s"}`, 400, "BAD_REQUEST", []string{"timeout"}},
		{"method and topic", "Abcast", `{"method":"x","topic":"y"}`, 400, "BAD_REQUEST", []string{"both"}},
		{"unknown confirmation", "Abcast", `{"method":"x","confirm":"all"}`, 400, "BAD_REQUEST", []string{`"all"`, "handler"}},
		{"unknown lease", "Respond", `{"lease":"x","reply":{"id":1}}`, 404, "LEASE_UNKNOWN", []string{"poll without a lease"}},
		{"a poll without methods", "Poll", `{}`, 400, "BAD_REQUEST", []string{"methods or topics"}},
		{"a key without an owner", "Call", `{"key":{"key":"k","group":"staff"},"method":"x"}`, 404, "NO_OWNER", []string{"staff"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			code, got := post(t, s.socket, "starling.v1.RpcService/"+c.method, c.body)
			text, _ := got["message"].(string)
			if code != c.code {
				t.Errorf("HTTP %d, want %d: %v", code, c.code, got)
			}
			for _, part := range c.contains {
				if !strings.Contains(text, part) {
					t.Errorf("%q does not contain %q", text, part)
				}
			}
			if c.reason != "" && at(t, got, "details", 0, "debug", "reason") != c.reason {
				t.Errorf("the error code is not %s: %v", c.reason, got)
			}
		})
	}
}

// exchange sends bytes to the socket and reads one response.
func (s *sidecar) exchange(send func(io.Writer)) (int, string) {
	s.t.Helper()
	conn, err := dial(s.t.Context(), s.socket)
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
	send(conn)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// HTTP requires the header, and it shows a program the clock that expires its entries.
func TestAResponseHasADate(t *testing.T) {
	conn, err := dial(t.Context(), newSidecar(t).socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "POST /starling.v1.MembershipService/GetStatus HTTP/1.1\r\nHost: x\r\n"+
		"Content-Length: 2\r\nContent-Type: application/json\r\n\r\n{}")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := http.ParseTime(resp.Header.Get("Date")); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("HTTP %d: %v", resp.StatusCode, err)
	}
}

func TestErrorsOfTheHTTPRequestAreJSON(t *testing.T) {
	s := newSidecar(t)
	for _, c := range []struct{ request, contentType, contains string }{
		{"GET /starling.v1.RpcService/Multicall", "", "send a POST request with a JSON body"},
		{"POST /starling.v1.RpcService/Multical", "", `no method "Multical"; its methods are Multicall,`},
		{"POST /starling.v1.MembershipService/WatchMembers", "", "application/connect+json"},
		{"POST /starling.v1.RpcService/Session", "", "Poll and Respond"},
		{"POST /starling.v1.RpcService/Call", "text/plain", "application/json"},
		{"POST /grpc.reflection.v1.ServerReflection/Lost", "", "no method"},
		{"POST /nothing", "", `no service "nothing"`},
		{"GET /", "", "starling.v1.RpcService"},
	} {
		code, text := s.exchange(func(conn io.Writer) {
			_, _ = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nContent-Type: %s\r\n\r\n", c.request, c.contentType)
		})
		var out struct{ Code, Message string }
		if err := json.Unmarshal([]byte(text), &out); err != nil || code < 400 || out.Code == "" || !strings.Contains(out.Message, c.contains) {
			t.Errorf("%s: HTTP %d: %q, %v; want JSON with %q", c.request, code, text, err, c.contains)
		}
	}
}

func TestAMalformedRequestHasAnErrorCode(t *testing.T) {
	s := newSidecar(t)
	for _, c := range []struct{ method, contentType, body string }{
		{"RpcService/Call", "application/json", `{"node": "a", "method": "m", "payload": "hi"}`},
		{"RpcService/Multicall", "application/json", `{"method": "starling.ping"`},
		{"MembershipService/GetStatus", "application/json", "\xff"},
		{"MembershipService/GetStatus", "application/proto", "\xff"},
		{"MembershipService/WatchMembers", "application/connect+json", "\x00\x00\x00\x00\x01{"},
	} {
		_, text := s.exchange(func(conn io.Writer) {
			const request = "POST /starling.v1.%s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\nContent-Type: %s\r\n\r\n%s"
			_, _ = fmt.Fprintf(conn, request, c.method, len(c.body), c.contentType, c.body)
		})
		for _, want := range []string{"invalid_argument", "unmarshal message", "BAD_REQUEST"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q: the response %q lacks %s", c, text, want)
			}
		}
	}
}

func TestARequestOfUnknownSizeIsRejectedAtTheLimit(t *testing.T) {
	s := newSidecar(t, func(c *rpc.Config, _ *Socket) { c.MessageMax, c.QueueBytes, c.ReplyBytes = 2048, 4096, 4096 })
	code, text := s.exchange(func(conn io.Writer) {
		_, _ = io.WriteString(conn, "POST /starling.v1.RpcService/Multicall HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")
		piece := strings.Repeat(" ", 1<<16)
		for sent := 0; sent < messageLimit(2048)+2<<16; sent += len(piece) {
			_, _ = fmt.Fprintf(conn, "%x\r\n%s\r\n", len(piece), piece)
		}
	})
	if code < 400 || !strings.Contains(text, "message_max") || !strings.Contains(text, "PAYLOAD_TOO_LARGE") {
		t.Errorf("HTTP %d: %s", code, text)
	}
}

// A request must arrive within a limit. Its handler may take longer.
func TestHalfARequestDoesNotKeepItsConnection(t *testing.T) {
	s := prepareSidecar(t)
	s.srv.partTime = time.Second / 2
	s.start()
	code, text := s.exchange(func(conn io.Writer) {
		_, _ = io.WriteString(conn, "POST /starling.v1.RpcService/Call HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\n{}")
	})
	if code != http.StatusBadRequest || !strings.Contains(text, "did not arrive completely") {
		t.Errorf("HTTP %d: %s", code, text)
	}
}

func TestTheTraceContextReachesTheHandler(t *testing.T) {
	s := newSidecar(t)
	received := make(chan map[string]string, 1)
	s.serve("m", func(r *starlingv1.Request) *starlingv1.Reply {
		received <- r.GetMetadata()
		return echo(r)
	})
	const parent, other = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "00-00000000000000000000000000000001-0000000000000001-01"
	for method, body := range map[string]string{
		"Call":      `{"node":"a","method":"m"%s}`,
		"Cast":      `{"node":"a","method":"m"%s}`,
		"Multicall": `{"method":"m","targets":{"nodes":["a"]}%s}`,
		"Abcast":    `{"method":"m","targets":{"nodes":["a"]},"confirm":"handler"%s}`,
	} {
		s.post(method, fmt.Sprintf(body, ""), "traceparent", parent, "tracestate", "k=v")
		if got := <-received; got["traceparent"] != parent || got["tracestate"] != "k=v" {
			t.Errorf("%s: the handler received %v", method, got)
		}
		s.post(method, fmt.Sprintf(body, `,"metadata":{"traceparent":"`+other+`"}`), "traceparent", parent, "tracestate", "k=v")
		if got := <-received; got["traceparent"] != other || got["tracestate"] != "" {
			t.Errorf("%s with its own trace context: the handler received %v", method, got)
		}
	}
}

func TestAnApplicationCanServeAMethodWithPollAndRespond(t *testing.T) {
	s := newSidecar(t)
	_, first := s.post("Poll", `{"methods":["shell.up"],"wait":"1ms"}`)
	lease, _ := at(t, first, "lease").(string)
	if lease == "" || at(t, first, "request") != nil {
		t.Fatalf("the first poll returned %v", first)
	}
	results := make(chan *starlingv1.NodeVerdict, 1)
	go func() {
		v, err := s.callNode(s.grpcClient(), "a", "shell.up", "hi")
		if err != nil {
			t.Error(err)
		}
		results <- v
	}()
	_, work := s.post("Poll", `{"lease":"`+lease+`"}`)
	if at(t, work, "request", "payload", "text") != "hi" || at(t, work, "request", "caller") != "a" {
		t.Fatalf("the second poll returned %v", work)
	}
	respond := fmt.Sprintf(`{"lease":%q,"reply":{"id":%v,"payload":{"text":"HI"}}}`, lease, at(t, work, "request", "id"))
	if _, done := s.post("Respond", respond); at(t, done, "late") != false {
		t.Errorf("Respond returned %v", done)
	}
	if v := <-results; v.GetVerdict() != "replied" || string(v.GetPayload().GetData()) != "HI" {
		t.Errorf("the caller got %v", v)
	}
	if _, again := s.post("Respond", respond); at(t, again, "late") != true {
		t.Errorf("a second reply was accepted: %v", again)
	}
}

func TestAPolledMessageIsNoGap(t *testing.T) {
	s := newSidecar(t)
	_, first := s.post("Poll", `{"topics":["t"],"wait":"1ms"}`)
	s.post("Abcast", `{"topic":"t","payload":{"text":"x"}}`)
	_, got := s.post("Poll", fmt.Sprintf(`{"lease":%q}`, at(t, first, "lease")))
	if e := at(t, got, "event"); at(t, e, "payload", "text") != "x" || at(t, e, "gap") != 0.0 {
		t.Errorf("got %v", got)
	}
}

// largeRequest is a request whose payload has many times the size that needs no memory.
func largeRequest() string {
	return `{"node":"a","method":"starling.ping","timeout":"2m","payload":{"text":"` + strings.Repeat("x", 1<<20) + `"}}`
}

func TestLargeMessagesWaitForMemoryOnAllTransports(t *testing.T) {
	s := newSidecar(t)
	others, err := s.srv.arrivals.Begin(t.Context(), memory.Sender{}, 1<<30, func() {}) // exceeds the limit
	if err != nil {
		t.Fatal(err)
	}
	payload := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, 1<<20)}}
	call := &starlingv1.CallRequest{Target: &starlingv1.CallRequest_Node{Node: "a"}, Method: rpc.PingMethod, Payload: payload}
	done := make(chan string, 4)
	send := map[string]func(){
		"JSON": func() { s.post("Call", largeRequest()) },
		"gRPC": func() {
			if err := s.grpcClient().Invoke(t.Context(), "/starling.v1.RpcService/Call", call, &starlingv1.CallResponse{}); err != nil {
				t.Error(err)
			}
		},
	}
	for name, connect := range map[string]func(*starlingv1.Hello) *app{"session": s.connect, "session over gRPC": s.connectGRPC} {
		a := connect(&starlingv1.Hello{})
		send[name] = func() {
			a.send(startFrame(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_Call{Call: call}}))
			a.next()
		}
	}
	for name, f := range send {
		go func() {
			f()
			done <- name
		}()
	}
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for stacks := make([]byte, 1<<20); strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "Arrivals).Begin(") < len(send); {
		select {
		case name := <-done:
			t.Fatalf("a large message over %s did not wait", name)
		case <-look.C:
		}
	}
	if code, _ := s.post("Call", `{"node":"a","method":"starling.ping"}`); code != 200 { // small requests do not wait
		t.Errorf("a small request: HTTP %d", code)
	}
	others.End()
	for range send {
		<-done
	}
}

// A client that does not read its response must not keep the memory of it.
func TestAResponseMustBeRead(t *testing.T) {
	s := prepareSidecar(t)
	s.srv.partTime = time.Second / 10
	s.start()
	conn, err := dial(t.Context(), s.socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	body := largeRequest()
	if err := conn.SetWriteDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	// The body may exceed the limit on a slow machine. Then there is no response to read, and the server closes the connection as well.
	_, err = fmt.Fprintf(conn, "POST /starling.v1.RpcService/Call HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	for err == nil { // until the server has closed the connection
		_, err = conn.Write([]byte("x"))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}
