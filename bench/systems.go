package main

import (
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/starlingmesh/starling/bench/load"
)

// A system is one of the compared products.
type system struct {
	name    string
	program string // the directory in apps; empty for Starling
	module  string // the Go module that has the version
	slow    bool   // it is measured in fewer rounds
	start   func(l *lab, hosts []string) ([]node, error)

	nodes []node // while it runs
	runs  int    // broadcasts and groups of entries so far
}

// A node has an application and, unless the application contains it, the process through which it reaches the other nodes.
type node struct {
	app     *application
	sidecar *child
	local   bool // they are connected by a unix socket
}

// contacts is the number of sidecars whose addresses the others get as contacts.
const contacts = 3

// starling returns a function that starts sidecars with the applications of a suite. Options that influence the measurement have their
// default values.
func (b *build) starling(suite string) func(*lab, []string) ([]node, error) {
	return func(l *lab, hosts []string) ([]node, error) { return b.start(l, hosts, suite) }
}

func (b *build) start(l *lab, hosts []string, suite string) ([]node, error) {
	key, err := exec.Command(b.sidecar, "keygen").Output() //nolint:noctx // it does not wait
	if err != nil {
		return nil, fmt.Errorf("create a key: %w", err)
	}
	return each(hosts, func(i int) (n node, err error) {
		n.local = true
		name := fmt.Sprintf("%s-%s-%d-%d", filepath.Base(b.sidecar), suite, len(hosts), i)
		socket, config := l.file(name+".sock"), l.file(name+".yaml")
		text := fmt.Sprintf("cluster: bench\nname: node-%d\nlisten: %s:7827\nsecurity: {key: %s}\napi: {socket: %q}\nadmin: {socket: %q}\n"+
			"discovery:\n  sources:\n    - {kind: static, contacts: [%s]}\n",
			i, hosts[i], strings.TrimSpace(string(key)), socket, l.file(name+".admin"),
			strings.Join(withPort(hosts[:min(contacts, len(hosts))], 7827), ", "))
		if suite == "group" {
			text += "state: {groups: [all]}\n"
		}
		endpoint := withPort(hosts, httpPort)[i]
		if suite == forwarded {
			text += fmt.Sprintf("forward: [{method: bench.echo, url: 'http://%s/'}]\n", endpoint)
		}
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return n, err
		}
		if n.sidecar, err = l.start(name, exec.Command(b.sidecar, "agent", "--config", config)); err != nil { //nolint:noctx // the lab ends it
			return n, err
		}
		if n.app, err = l.startApplication(name+".app", exec.Command(b.app, suite, socket, endpoint)); err != nil { //nolint:noctx // the lab ends it
			return n, err
		}
		return n, n.sidecar.listens(socket)
	})
}

func floor(l *lab, hosts []string) ([]node, error) {
	certificates, err := certificate(l, hosts)
	if err != nil {
		return nil, err
	}
	addresses := withPort(hosts, 7827)
	return each(hosts, func(i int) (n node, err error) {
		name := fmt.Sprintf("floor-%d-%d", len(hosts), i)
		relay := append([]string{"relay", certificates, l.file(name + ".sock"), fmt.Sprint(i)}, addresses...)
		if n.sidecar, err = l.start(name, exec.Command(l.file("floor"), relay...)); err != nil { //nolint:noctx // the lab ends it
			return n, err
		}
		n.app, err = l.startApplication(name+".app", exec.Command(l.file("floor"), "app", l.file(name+".sock"))) //nolint:noctx // the lab ends it
		return n, err
	})
}

// nats returns a function that starts servers on the first nodes, and an application on each node.
func nats(server, application string, servers int) func(*lab, []string) ([]node, error) {
	return func(l *lab, hosts []string) ([]node, error) {
		certificates, err := certificate(l, hosts)
		if err != nil {
			return nil, err
		}
		servers := hosts[:min(servers, len(hosts))]
		clients, cluster := withPort(servers, 4222), withPort(servers, 6222)
		return each(hosts, func(i int) (n node, err error) {
			name := fmt.Sprintf("nats-%d-%d", len(hosts), i)
			if i < len(servers) {
				arguments := append([]string{server, certificates, clients[i], fmt.Sprint(i)}, cluster...)
				if n.sidecar, err = l.start(name, exec.Command(l.file("nats"), arguments...)); err != nil { //nolint:noctx // the lab ends it
					return n, err
				}
			}
			n.app, err = l.startApplication(name+".app", exec.Command(l.file("nats"), application, clients[i%len(clients)])) //nolint:noctx // the lab ends it
			return n, err
		})
	}
}

func dskit(l *lab, hosts []string) ([]node, error) {
	return each(hosts, func(i int) (n node, err error) {
		arguments := append([]string{hosts[i]}, withPort(hosts[:min(contacts, len(hosts))], 7946)...)
		n.app, err = l.startApplication(fmt.Sprintf("dskit-%d-%d", len(hosts), i), exec.Command(l.file("dskit"), arguments...)) //nolint:noctx // the lab ends it
		return n, err
	})
}

func serf(l *lab, hosts []string) ([]node, error) {
	return each(hosts, func(i int) (n node, err error) {
		name := fmt.Sprintf("serf-%d-%d", len(hosts), i)
		n.app, err = l.startApplication(name, exec.Command(l.file("serf"), name, hosts[i], hosts[0])) //nolint:noctx // the lab ends it
		return n, err
	})
}

//go:embed apps/erlang/bench.erl
var erlangApplication []byte

// erlang starts one virtual machine for each node. All use the same port, so they need no port mapper (epmd).
func erlang(l *lab, hosts []string) ([]node, error) {
	source := l.file("bench.erl")
	if err := os.WriteFile(source, erlangApplication, 0o600); err != nil {
		return nil, err
	}
	if out, err := exec.Command("erlc", "-o", l.dir, source).CombinedOutput(); err != nil { //nolint:noctx // it ends soon
		return nil, fmt.Errorf("compile the Erlang application: %w\n%s", err, out)
	}
	names := make([]string, len(hosts))
	for i, host := range hosts {
		names[i] = "bench@" + host
	}
	return each(hosts, func(i int) (n node, err error) {
		arguments := []string{"-noshell", "-pa", l.dir, "-start_epmd", "false", "-erl_epmd_port", "4370", "-name", names[i], "-setcookie", "bench",
			"-kernel", "inet_dist_use_interface", "{" + strings.ReplaceAll(hosts[i], ".", ",") + "}",
			"+S", "1:1", "+sbwt", "none", "-s", "bench", "-extra"}
		n.app, err = l.startApplication(fmt.Sprintf("erlang-%d-%d", len(hosts), i), exec.Command("erl", append(arguments, names...)...)) //nolint:noctx // the lab ends it
		return n, err
	})
}

// each starts the nodes one after another.
func each(hosts []string, start func(i int) (node, error)) ([]node, error) {
	var nodes []node
	for i := range hosts {
		n, err := start(i)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// certificate writes the certificate of a system, and returns the directory with it.
func certificate(l *lab, hosts []string) (dir string, err error) {
	dir = l.file("certificate-" + hosts[0])
	var addresses []net.IP
	for _, host := range hosts {
		addresses = append(addresses, net.ParseIP(host))
	}
	return dir, errors.Join(os.Mkdir(dir, 0o700), load.WriteCertificate(dir, addresses))
}

func withPort(hosts []string, port int) []string {
	list := make([]string, len(hosts))
	for i, host := range hosts {
		list[i] = net.JoinHostPort(host, fmt.Sprint(port))
	}
	return list
}

// A build has the programs that belong to one source tree of Starling: the sidecar, and the application with its client package.
type build struct{ sidecar, app string }

func newBuild(l *lab, number int, dir string) (*build, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("starling%d", number)
	b := &build{sidecar: l.file(name), app: l.file(name + ".app")}
	// The second go.mod is a copy of ours in which the Starling module is the one in dir.
	mod := l.file(name + ".mod")
	text, err := os.ReadFile("go.mod")
	sums, err2 := os.ReadFile("go.sum")
	if err := errors.Join(err, err2); err != nil {
		return nil, fmt.Errorf("run this program in the directory bench: %w", err)
	}
	text = []byte(strings.Replace(string(text), "=> ../", "=> "+dir, 1))
	if err := errors.Join(os.WriteFile(mod, text, 0o600), os.WriteFile(l.file(name+".sum"), sums, 0o600)); err != nil {
		return nil, err
	}
	return b, errors.Join(
		compile(dir, "-o", b.sidecar, "./cmd/starling"),
		compile(".", "-modfile="+mod, "-mod=mod", "-o", b.app, "./apps/starling"))
}

// compile builds a program with the default options, so that it shares the build cache with other commands.
func compile(dir string, arguments ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-buildvcs=false"}, arguments...)...) //nolint:noctx // Ctrl-C ends it, too
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build %s: %w", arguments[len(arguments)-1], err)
	}
	return nil
}
