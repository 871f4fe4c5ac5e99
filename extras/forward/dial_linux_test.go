package forward

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// With only one source port, each attempt to connect to that port ends at its own socket.
const oneSourcePort = "ip link set lo up && echo 8000 8000 >/proc/sys/net/ipv4/ip_local_port_range"

func TestARouteDoesNotBlockItsOwnClosedPort(t *testing.T) {
	const marker = "STARLING_TEST_HAS_NAMESPACE"
	if os.Getenv(marker) == "" {
		if exec.Command("unshare", "-rn", "sh", "-c", oneSourcePort).Run() != nil {
			t.Skip("this user cannot make a network namespace")
		}
		again := exec.Command("unshare", "-rn", "sh", "-c", oneSourcePort+` && exec "$0" -test.run "$1"`,
			os.Args[0], t.Name())
		again.Env = append(os.Environ(), marker+"=1")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
		return
	}

	_, err := New(nil, 0, nil).dial(t.Context(), "tcp", "127.0.0.1:8000") // requests and probes share it

	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("want a refused connection, got %v", err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:8000")
	if err != nil {
		t.Fatal("the application cannot listen:", err)
	}
	_ = l.Close()
}

func TestAConnectionToAnApplicationClosesWithoutAReset(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := dialSystem(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	_ = c.Close()

	if _, err := io.ReadAll(accepted); err != nil {
		t.Errorf("want an orderly end, got %v", err)
	}
}
