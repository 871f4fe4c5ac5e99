// Package netns creates networks for tests. A network has hosts, which are network namespaces, and switches, which are connected
// by cables. Tests can disconnect cables and drop packets. The package needs root, iproute2 and nftables. It changes only the
// namespaces that it has created, and removes them at the end of the test.
package netns

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// A Net has switches, which share one namespace (the hub), and hosts. Its methods end the test if they fail. They must be called
// from one goroutine.
type Net struct {
	t     testing.TB
	tag   string // prefix that makes the names of the namespaces unique on this machine
	hosts int
}

var nets atomic.Int32 // number of networks of this process

// New creates a network without hosts. It is removed at the end of the test.
func New(t testing.TB) *Net {
	t.Helper()
	n := &Net{t: t, tag: fmt.Sprintf("%s%d-%d-", tagPrefix, os.Getpid(), nets.Add(1))}
	n.space("hub")
	return n
}

// Switch adds a switch (a bridge). It also forwards multicast packets.
func (n *Net) Switch(name string) {
	n.t.Helper()
	n.hub("link", "add", name, "type", "bridge", "mcast_snooping", "0")
	n.hub("link", "set", name, "up")
}

// Trunk connects two switches with a cable. The names of its ends are a-b and b-a.
func (n *Net) Trunk(a, b string) {
	n.t.Helper()
	here, there := trunk(a, b), trunk(b, a)
	n.hub("link", "add", here, "type", "veth", "peer", "name", there)
	n.hub("link", "set", here, "master", a, "up")
	n.hub("link", "set", there, "master", b, "up")
}

func trunk(from, to string) string { return from + "-" + to }

// A Host is a network namespace with a loopback interface and one cable, eth0.
type Host struct {
	Name  string
	net   *Net
	space string
	port  string // the other end of the cable, at the switch
}

// Host adds a host at a switch. Addresses must have a prefix length, as in 10.77.0.1/16 or fd77::1/64. A host can have no
// address.
func (n *Net) Host(name, at string, addresses ...string) *Host {
	n.t.Helper()
	n.hosts++
	h := &Host{Name: name, net: n, space: n.space(name), port: fmt.Sprintf("port-%d", n.hosts)}
	n.hub("link", "add", h.port, "type", "veth", "peer", "name", "eth0", "netns", h.space)
	n.hub("link", "set", h.port, "master", at, "up")
	for _, a := range addresses {
		words := []string{"-n", h.space, "addr", "add", a, "dev", "eth0"}
		if strings.Contains(a, ":") {
			words = append(words, "nodad") // without it, the address would not be usable for about one second
		}
		n.run("ip", words...)
	}
	n.run("ip", "-n", h.space, "link", "set", "eth0", "up")
	return h
}

// space creates a network namespace.
func (n *Net) space(name string) string {
	n.t.Helper()
	space := n.tag + name
	n.run("ip", "netns", "add", space)
	n.t.Cleanup(func() { n.run("ip", "netns", "del", space) }) // this also removes the cables
	n.run("ip", "-n", space, "link", "set", "lo", "up")
	return space
}

// Enter returns the words to put before a command that is to run on the host.
func (h *Host) Enter() []string { return []string{"ip", "netns", "exec", h.space} }

// Command returns a command that runs on the host.
func (h *Host) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	words := append(append(h.Enter(), name), args...)
	return exec.CommandContext(ctx, words[0], words[1:]...)
}

// Do runs f in the network namespace of the host. Sockets that f opens stay in the namespace, also when other goroutines use
// them. Goroutines that f starts do not run in the namespace.
func (h *Host) Do(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // it is never unlocked, so the thread ends with this goroutine
		done <- func() error {
			space, err := os.Open("/var/run/netns/" + h.space)
			if err != nil {
				return err
			}
			defer func() { _ = space.Close() }()
			if err := unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err != nil {
				return fmt.Errorf("enter %s: %w", h.space, err)
			}
			return f()
		}()
	}()
	return <-done
}

// Pull disconnects the host's cable at the switch. The interface of the host stays up, and packets are lost.
func (h *Host) Pull() { h.net.t.Helper(); h.net.hub("link", "set", h.port, "down") }

// Plug connects the cable again.
func (h *Host) Plug() { h.net.t.Helper(); h.net.hub("link", "set", h.port, "up") }

// Cut drops all packets between two switches in both directions, until Mend is called.
func (n *Net) Cut(a, b string) {
	n.t.Helper()
	n.nft(fmt.Sprintf("table bridge cut {\n chain forward {\n  type filter hook forward priority 0\n"+
		"  iifname { %[1]s, %[2]s } drop\n  oifname { %[1]s, %[2]s } drop\n }\n}\n", trunk(a, b), trunk(b, a)))
}

// CutOneWay drops only the packets from a to b.
func (n *Net) CutOneWay(a, b string) {
	n.t.Helper()
	n.nft(fmt.Sprintf("table bridge cut {\n chain forward {\n  type filter hook forward priority 0\n  oifname %s drop\n }\n}\n", trunk(a, b)))
}

// Mend removes all rules of Cut and CutOneWay.
func (n *Net) Mend() { n.t.Helper(); n.nft("delete table bridge cut\n") }

// nft loads rules into the packet filter of the hub.
func (n *Net) nft(rules string) {
	n.t.Helper()
	c := exec.Command("ip", "netns", "exec", n.tag+"hub", "nft", "-f", "-")
	c.Stdin = strings.NewReader(rules)
	if out, err := c.CombinedOutput(); err != nil {
		n.t.Fatalf("nft: %v: %s\n%s", err, out, rules)
	}
}

// hub runs ip(8) in the namespace of the hub.
func (n *Net) hub(words ...string) {
	n.t.Helper()
	n.run("ip", append([]string{"-n", n.tag + "hub"}, words...)...)
}

func (n *Net) run(name string, words ...string) {
	n.t.Helper()
	if out, err := exec.Command(name, words...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s %s: %v: %s", name, strings.Join(words, " "), err, out)
	}
}
