package local

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api/permit"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// another is the user ID of the process that asUser starts.
const another = 65534

// asUser runs one of the functions in others in a process of another user, until it has done what it can. The process stays until the test
// ends. asUser returns what the function returned.
func (s *sidecar) asUser(what string) string {
	s.t.Helper()
	if os.Getuid() != 0 {
		s.t.Skip("only root can start a process of another user")
	}
	if err := os.Chmod(filepath.Dir(s.socket), 0o711); err != nil { // others can enter it
		s.t.Fatal(err)
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestProcessOfAnotherUser$")
	cmd.Env = []string{"OTHER_USER=" + what, "OTHER_SOCKET=" + s.socket, "GORACE=" + os.Getenv("GORACE")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: another, Gid: another}, Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _, _ = stdin.Close(), cmd.Wait() })
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if said, ok := strings.CutPrefix(lines.Text(), "done: "); ok {
			return said
		}
		s.t.Log(lines.Text())
	}
	s.t.Fatalf("the process of another user ended early")
	return ""
}

// TestProcessOfAnotherUser is the process that asUser starts.
func TestProcessOfAnotherUser(t *testing.T) {
	what := os.Getenv("OTHER_USER")
	if what == "" {
		t.Skip("asUser starts this test in a process of its own")
	}
	s := &sidecar{t: t, socket: os.Getenv("OTHER_SOCKET")}
	fmt.Printf("done: %s\n", others[what](s))
	_, _ = io.ReadAll(os.Stdin) // until the test has ended
	os.Exit(0)                  // closes all connections
}

// others are what the processes of another user do.
var others = map[string]func(*sidecar) string{
	"connections": func(s *sidecar) string {
		const request = "\x00\x00\x00\x00\x02{}" // an empty message of the Connect protocol
		closed := make(chan string, 1)
		for n := 1; ; n++ {
			c, err := dial(s.t.Context(), s.socket)
			if err != nil {
				return err.Error()
			}
			_, _ = fmt.Fprintf(c, "POST /starling.v1.MembershipService/WatchMembers HTTP/1.1\r\nHost: x\r\nContent-Type: application/connect+json\r\nContent-Length: %d\r\n\r\n%s", len(request), request)
			go func() {
				_, _ = io.Copy(io.Discard, c) // until the server closes it
				select {
				case closed <- fmt.Sprintf("connection %d was closed", n):
				default:
				}
			}()
			select {
			case why := <-closed:
				return why
			default:
			}
		}
	},
	"applications": func(s *sidecar) string {
		for {
			if code, out := s.post("Poll", `{"methods": ["other"], "wait": "1ms", "keep": "10m"}`); code != 200 {
				return fmt.Sprint(out["message"])
			}
		}
	},
	"methods": func(s *sidecar) string {
		a, r := s.connect(&starlingv1.Hello{}), &starlingv1.Register{}
		for {
			r.Methods = append(r.Methods, fmt.Sprint("method-", len(r.Methods)))
			if len(r.Methods) < 890 {
				continue
			}
			a.send(registerFrame(r))
			if f := a.next().GetRegistered().GetFailure(); f != nil {
				return f.GetMessage()
			}
		}
	},
	"calls":  func(s *sidecar) string { return s.callUntilRefused(1) },
	"memory": func(s *sidecar) string { return s.callUntilRefused(1 << 20) },
	"rules": func(s *sidecar) string {
		var said []string
		try := func(what string, why any) { said = append(said, fmt.Sprintf("%s: %v", what, why)) }
		for _, a := range []*app{s.connect(&starlingv1.Hello{}), s.connectGRPC(&starlingv1.Hello{})} {
			a.send(registerFrame(&starlingv1.Register{Methods: []string{"pay.card"}}), registerFrame(&starlingv1.Register{Topics: []string{"pay.done"}}))
			try("serve", a.next().GetRegistered().GetFailure().GetReason())
			try("subscribe", a.next().GetRegistered().GetFailure().GetReason())
			for _, method := range []string{"pay.card", "echo"} {
				a.send(startFrame(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_Call{
					Call: &starlingv1.CallRequest{Method: method, Target: &starlingv1.CallRequest_Node{Node: "a"}},
				}}))
				done := a.next().GetDone()
				try(method, done.GetFailure().GetReason()+done.GetCall().GetVerdict().GetVerdict())
			}
		}
		for _, r := range []struct{ method, body string }{
			{"Poll", `{"methods": ["pay.card"]}`}, {"Call", `{"node": "a", "method": "pay.card"}`}, {"Call", `{"node": "a", "method": "echo"}`},
			{"Abcast", `{"topic": "pay.done"}`},
		} {
			code, out := s.post(r.method, r.body)
			try(r.method, fmt.Sprint(code, " ", out["message"]))
		}
		_, err := s.callNode(s.grpcClient(), "a", "pay.card", "")
		try("gRPC", err)
		return strings.Join(said, "; ")
	},
}

// TestRulesHoldForEachTransport: the user that may not serve and call a method tries it with sessions, HTTP and gRPC.
func TestRulesHoldForEachTransport(t *testing.T) {
	var mu sync.Mutex
	denied := 0
	s := newSidecar(t, func(c *rpc.Config, _ *Socket) {
		own := []int{os.Getuid()}
		c.Permit = permit.New([]permit.Rule{{Name: "pay.*", ServeUIDs: own, CallUIDs: own}}, func(*permit.Denied) {
			mu.Lock()
			defer mu.Unlock()
			denied++
		})
	})
	s.serve("pay.card", echo)
	s.serve("echo", echo)
	const session = "serve: NOT_ALLOWED; subscribe: NOT_ALLOWED; pay.card: NOT_ALLOWED; echo: replied; "
	const call = "uid 65534 may not call pay.card, because of api.rules[0]; nothing was sent; to allow it, add the user to its call_uids"
	want := session + session +
		"Poll: 403 uid 65534 may not serve pay.card, because of api.rules[0]; use another name, or add the user to its serve_uids; " +
		"Call: 403 " + call + "; Call: 200 <nil>; Abcast: 403 " + strings.ReplaceAll(call, "pay.card", "pay.done") + "; " +
		"gRPC: rpc error: code = PermissionDenied desc = " + call
	if said := s.asUser("rules"); said != want {
		t.Errorf("the other user got\n%s\nwant\n%s", said, want)
	}
	mu.Lock()
	defer mu.Unlock()
	if denied != 10 {
		t.Errorf("%d lines in the audit log, want 10", denied)
	}
	if v, err := s.callNode(s.grpcClient(), "a", "pay.card", "hi"); err != nil || v.GetVerdict() != "replied" {
		t.Errorf("the user that may call it: %v %v", v, err)
	}
}

// callUntilRefused serves a method without replies, and calls it until a call is refused.
func (s *sidecar) callUntilRefused(size int) string {
	s.connect(&starlingv1.Hello{Application: "hangs"}).register("hang")
	payload := make([]byte, size)
	for {
		a := s.connect(&starlingv1.Hello{Application: "calls"})
		for id := range uint32(400) {
			a.send(&starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Start{Start: &starlingv1.StartCall{Id: id + 1, What: &starlingv1.StartCall_Call{
				Call: &starlingv1.CallRequest{
					Method: "hang", Target: &starlingv1.CallRequest_Node{Node: "a"}, Timeout: "10m",
					Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: payload}},
				},
			}}}})
			a.send(&starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Start{Start: &starlingv1.StartCall{
				Id: 1000, What: &starlingv1.StartCall_GetOwner{GetOwner: &starlingv1.GetOwnerRequest{Key: &starlingv1.Key{Key: "k"}}}, // has a response at once
			}}})
			for f := a.next(); f.GetDone().GetId() != 1000; f = a.next() {
				if why := f.GetDone().GetFailure(); why != nil {
					return why.GetMessage()
				}
				if v := f.GetDone().GetCall().GetVerdict(); v != nil {
					return v.GetReason()
				}
			}
		}
	}
}

// TestOneUserCannotKeepAnotherFromWorking: a process of another user takes all that it can get.
func TestOneUserCannotKeepAnotherFromWorking(t *testing.T) {
	for what, limit := range map[string]string{
		"connections": "was closed", "applications": "api.applications_max", "calls": "api.calls_max", "memory": "MiB for requests and replies are in use",
		"methods": "would have 897 methods",
	} {
		t.Run(what, func(t *testing.T) {
			s := newSidecar(t, func(c *rpc.Config, _ *Socket) { c.Memory = memory.New(40 << 20) })
			if said := s.asUser(what); !strings.Contains(said, limit) {
				t.Errorf("the other user has reached the limit %q, want %q", said, limit)
			}
			s.wantWorkingWith(strings.Repeat("x", 1<<20))
		})
	}
}

// wantWorkingWith serves and calls a method over each transport.
func (s *sidecar) wantWorkingWith(text string) {
	s.t.Helper()
	s.serve("echo", echo)
	v, err := s.callNode(s.grpcClient(), "a", "echo", text)
	if err != nil || v.GetVerdict() != "replied" || len(v.GetPayload().GetData()) != len(text) {
		s.t.Errorf("over gRPC: %v, %s %s", err, v.GetVerdict(), v.GetReason())
	}
	code, out := s.post("Call", `{"node": "a", "method": "echo", "timeout": "2m", "payload": {"text": "`+text+`"}}`)
	if verdict, _ := out["verdict"].(map[string]any); code != 200 || verdict["verdict"] != "replied" {
		s.t.Errorf("over HTTP: %d %.300v", code, out)
	}
	for _, connect := range []func(*starlingv1.Hello) *app{s.connect, s.connectGRPC} {
		connect(&starlingv1.Hello{Application: "mine"}).register("mine")
	}
	if code, out := s.post("Poll", `{"methods": ["polled"], "wait": "1ms"}`); code != 200 {
		s.t.Errorf("a lease: %d %v", code, out)
	}
}

// TestUsersThatMayNotUseTheSocketTakeNoPlace: their connections do not count against the limit of those that may.
func TestUsersThatMayNotUseTheSocketTakeNoPlace(t *testing.T) {
	s := newSidecar(t, func(_ *rpc.Config, sock *Socket) { sock.AllowedUIDs = []uint32{1} })
	said := s.asUser("connections")
	l, _ := s.srv.ln.(*listener)
	if n := openConnections(l); n != 0 {
		t.Errorf("%d connections count; the other user saw: %s", n, said)
	}
	s.wantWorkingWith("hi")
}

func TestApplicationsLeaveFileDescriptorsForOtherNodes(t *testing.T) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 400, Max: files.Max}); err != nil {
		t.Fatal(err)
	}
	s := newSidecar(t)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	l, _ := s.srv.ln.(*listener)
	total := 0
	for uid := range uint32(100) {
		for l.open.users.Take(uid) {
			total++
		}
	}
	if total > 400/3+2 {
		t.Errorf("all users together can have %d connections, with 400 file descriptors", total)
	}
}
