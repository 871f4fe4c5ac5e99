// Package dns tests the dns strategy and a discovery.Manager with real name servers: CoreDNS, BIND and PowerDNS. The servers listen on
// loopback addresses of a network namespace that exists only for the test.
package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

// Addresses of the servers.
const (
	port    = "5300"
	first   = "127.0.53.1"
	second  = "127.0.53.2"
	updater = "127.0.53.9" // source address of nsupdate
)

// origin is the zone of all servers.
const origin = "mesh.example."

// coredns is the path of the program, set by prepare.
var coredns string

// prepare installs two servers from Debian packages, and builds CoreDNS with the module of the Kubernetes tests.
func prepare() error {
	var missing []string
	for program, pkg := range map[string]string{"ip": "iproute2", "named": "bind9", "nsupdate": "bind9-dnsutils", "pdns_server": "pdns-server"} {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, pkg)
		}
	}
	if found, err := filepath.Glob("/usr/lib/*/pdns/libbindbackend.so"); err != nil || len(found) == 0 {
		missing = append(missing, "pdns-backend-bind")
	}
	if err := netns.Install(missing...); err != nil {
		return err
	}
	c := exec.Command("go", "run", "-C", "../kube", "./build/program", "coredns")
	c.Stderr = os.Stderr
	path, err := c.Output()
	if err != nil {
		return fmt.Errorf("build CoreDNS (%s): %w", strings.Join(c.Args, " "), err)
	}
	coredns = strings.TrimSpace(string(path))
	return nil
}

// runInNamespace runs this test program again in a new network namespace, and returns its exit code. There, port 53 is free, and the
// counters of the kernel contain only the connections of the tests. It needs root. In the namespace, it returns at once, and done is
// false.
func runInNamespace() (code int, done bool, err error) {
	const inside = "STARLING_E2E_DNS_COREDNS" // path of CoreDNS
	if path := os.Getenv(inside); path != "" {
		coredns = path
		return 0, false, setUpLoopback()
	}
	if os.Getuid() != 0 {
		return 1, true, errors.New("these tests make a network namespace: run them as root")
	}
	if err := prepare(); err != nil {
		return 1, true, err
	}
	// In the namespace, the tests cannot download modules, so all modules are downloaded now.
	if err := run(context.Background(), "", "go", "build", "-C", "../../..", "-o", os.DevNull, "./cmd/starling"); err != nil {
		return 1, true, err
	}
	runtime.LockOSThread() // the child gets Pdeathsig when this thread ends
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.Env = append(os.Environ(), inside+"="+coredns)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := c.Run(); c.ProcessState == nil {
		return 1, true, fmt.Errorf("run the tests in a network namespace: %w", err)
	}
	return c.ProcessState.ExitCode(), true, nil
}

// setUpLoopback sets up the loopback interface of the namespace. BIND listens only on addresses that an interface has.
func setUpLoopback() error {
	for _, words := range []string{
		"link set lo up", "addr add " + first + "/32 dev lo", "addr add " + second + "/32 dev lo", "addr add " + updater + "/32 dev lo",
	} {
		if err := run(context.Background(), "", "ip", strings.Fields(words)...); err != nil {
			return err
		}
	}
	return nil
}

// server is a process of a name server. Its methods end the test if they fail.
type server struct {
	addr string // ip:port

	t     testing.TB
	dir   string
	words []string
	from  func() *dns.Client // returns the client for ask; nil means UDP
	cmd   *exec.Cmd
	gone  chan struct{}
}

// newServer returns a server that has not been started.
func newServer(t testing.TB, addr string) *server {
	s := &server{addr: addr, t: t, dir: t.TempDir()}
	t.Cleanup(s.kill)
	return s
}

// write writes a file to the directory of the server and returns its path.
func (s *server) write(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// start starts the process and waits until it responds. The process ends with this one.
func (s *server) start() {
	s.t.Helper()
	log, err := os.OpenFile(s.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command(s.words[0], s.words[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	started, gone := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig is sent when this thread ends, so the thread must wait for the process
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // the log contains the reason
		}
		_ = log.Close()
		close(gone)
	}()
	if err := <-started; err != nil {
		s.t.Fatalf("start %s: %v", s.words[0], err)
	}
	s.cmd, s.gone = cmd, gone
	s.awaitResponse()
}

func (s *server) logFile() string { return filepath.Join(s.dir, "log") }

// awaitResponse waits until the server responds to a query.
func (s *server) awaitResponse() {
	s.t.Helper()
	err := poll.Within(20*time.Second, 20*time.Millisecond, func() error {
		select {
		case <-s.gone:
			s.t.Fatalf("%s ended at once:\n%s", s.words[0], s.endOfLog())
		default:
		}
		_, err := s.ask("ready."+origin, dns.TypeTXT, "")
		return err
	})
	if err != nil {
		s.t.Fatalf("%s has not responded at %s: %v\n%s", s.words[0], s.addr, err, s.endOfLog())
	}
}

// ask sends one query. If net is empty, it uses UDP with responses of up to 1232 bytes.
func (s *server) ask(name string, kind uint16, net string) (*dns.Msg, error) {
	c := &dns.Client{Net: net, Timeout: time.Second, UDPSize: 1232}
	if s.from != nil {
		c = s.from()
	}
	q := new(dns.Msg)
	q.SetQuestion(name, kind)
	q.SetEdns0(1232, false)
	reply, _, err := c.Exchange(q, s.addr)
	return reply, err
}

// kill ends the process with SIGKILL, if it is still running.
func (s *server) kill() {
	if s.cmd == nil {
		return
	}
	_ = syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL)
	<-s.gone
	s.cmd = nil
}

// freeze stops the process, so that it does not respond, until thaw is called.
func (s *server) freeze() { s.signal(syscall.SIGSTOP) }
func (s *server) thaw()   { s.signal(syscall.SIGCONT) }

func (s *server) signal(sig syscall.Signal) {
	s.t.Helper()
	if err := syscall.Kill(-s.cmd.Process.Pid, sig); err != nil {
		s.t.Fatalf("signal %s: %v", s.words[0], err)
	}
}

func (s *server) endOfLog() string {
	const most = 3000
	text, _ := os.ReadFile(s.logFile())
	return string(text[max(0, len(text)-most):])
}

// run runs a program and waits for its end.
func run(ctx context.Context, stdin, name string, args ...string) error {
	c := exec.CommandContext(ctx, name, args...)
	c.Stdin = strings.NewReader(stdin)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(c.Args, " "), err, out)
	}
	return nil
}

// zone returns a zone file. ttl is the TTL of the records, and negative is the TTL of empty responses, both in seconds.
func zone(ttl, negative int, records ...string) string {
	return fmt.Sprintf("$ORIGIN %[1]s\n$TTL %[2]d\n@ %[3]d IN SOA ns.%[1]s root.%[1]s 1 3600 600 86400 %[3]d\n@ IN NS ns.%[1]s\nns IN A 127.0.53.1\n",
		origin, ttl, negative) + strings.Join(records, "\n") + "\n"
}

// hosts returns the addresses of n nodes. The tests do not connect to them.
func hosts(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("10.9.%d.%d", i/250, 1+i%250))
	}
	return list
}

// pods returns the records that list addresses under the name pods.
func pods(addrs ...string) (records []string) {
	for _, a := range addrs {
		records = append(records, "pods IN A "+a)
	}
	return records
}

func split(addr string) (host, port string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		panic(err)
	}
	return host, port
}
