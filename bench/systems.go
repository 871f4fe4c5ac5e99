package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

// A system is a product, used in one way.
type system struct {
	name    string
	product string // its name in -systems; empty for Starling
	program string // the directory in apps
	module  string // the Go module that has the version
	most    int    // the maximum number of nodes, for a system that would disturb or delay the others; 0: any
	apiKeys string // further keys in the section api of the sidecars
	tuning  string // the keys in their section tuning
	start   func(c *cluster) error
	ready   func(c *cluster) error
}

var products = []string{"nats", "erlang", "serf", "dskit", "http", "redis"}

const natsServer = "github.com/nats-io/nats-server/v2"

var (
	starling      = &system{name: "Starling", program: "starling", start: sidecars("app"), ready: answers}
	starlingState = &system{name: "Starling", program: "starling", start: sidecars("state"), ready: replicates}
	forwarding    = &system{name: "Starling", program: "starling", start: sidecars("forwarded"), ready: answers}
	watched       = &system{name: "Starling", program: "starling", start: startWatched, ready: joins}
	embedded      = &system{name: "Starling", program: "embedded", start: startEmbedded, ready: answers}

	// The applications also compile with releases that have no option for this, so the sidecars select it.
	skipping = &system{
		name: "Starling", program: "starling", apiKeys: "slow_subscribers: skip", start: sidecars("app"), ready: answers,
	}

	// onTree connects to no node in advance, so its calls travel on the partial view.
	onTree = &system{
		name: "Starling, tree", program: "starling", tuning: "direct_max: 0", start: sidecars("app"), ready: answers,
	}

	// inProcess is embedded, for tables that also have sidecars.
	inProcess = &system{name: "Starling, embedded", program: "embedded", start: startEmbedded, ready: answers}

	httpLoop = &system{name: "parallel HTTP requests", product: "http", program: "starling", start: startLoop, ready: answers}
	erlang   = &system{name: "Erlang", product: "erlang", program: "erlang", start: startErlang, ready: answers}
	serf     = &system{name: "Serf", product: "serf", program: "serf", module: "github.com/hashicorp/serf", most: 10, start: startSerf, ready: answers}
	dskit    = &system{name: "dskit", product: "dskit", program: "dskit", module: "github.com/grafana/dskit", most: 10, start: startDskit, ready: replicates}
)

// NATS and Redis are used as most users run them: one server for all nodes.
var (
	nats   = natsSystem("NATS", servers("server", "app", 1), answers)
	natsKV = natsSystem("NATS KV", servers("store", "state", 3), replicates)
	// With a limited link, a central server would need it twice for each message.
	natsOnEachNode = natsSystem("NATS on each node", servers("server", "app", 0), answers)

	redis      = &system{name: "Redis", product: "redis", program: "redis", start: startRedis("app"), ready: started}
	redisState = &system{name: "Redis", product: "redis", program: "redis", start: startRedis("state"), ready: started}
)

func natsSystem(name string, start, ready func(*cluster) error) *system {
	return &system{name: name, product: "nats", program: "nats", module: natsServer, start: start, ready: ready}
}

// A language has an application for Starling and NATS. It is always the one of this source tree, so it knows all
// orders, but it uses the client library of the tree that is measured.
type language struct {
	install []string      // runs in both trees
	cell    time.Duration // of a measurement, and so of the warm-up
	command func(tree, program, address string) []string
}

var python = &language{
	cell:    500 * time.Millisecond,
	install: []string{"make", "-s", "clients/python/.venv/installed"},
	command: func(tree, program, address string) []string {
		return []string{tree + "/clients/python/.venv/bin/python", "../clients/python/bench/publish.py", program, address}
	},
}

var nodeJS = &language{
	cell: time.Second, // the compiler needs that long to optimize a library
	install: []string{
		"sh", "-c", "make -s clients/node/node_modules/.package-lock.json && npm run --prefix clients/node build",
	},
	command: func(tree, program, address string) []string {
		library := tree + "/clients/node/dist/src/index.js"
		return []string{"node", "../clients/node/dist/bench/publish.js", program, address, library}
	},
}

// Each node has its own loopback address, so all use the same ports.
const (
	starlingPort  = 7827
	metricsPort   = 7828
	endpointPort  = 18080
	natsPort      = 4222
	natsRoutePort = 6222
	dskitPort     = 7946
	redisPort     = 6379
)

func started(*cluster) error { return nil }

// answers waits until a call reaches all nodes.
func answers(c *cluster) error {
	_, err := c.apps[0].do("ready", len(c.nodes))
	return err
}

// replicates waits until an entry reaches all nodes.
func replicates(c *cluster) error {
	for began := time.Now(); time.Since(began) < orderLimit; {
		if s, _, err := c.put(0, time.Millisecond, small); err != nil || s.lost == 0 {
			return err
		}
	}
	return fmt.Errorf("no entry has reached all nodes within %v", orderLimit)
}

// contacts returns the addresses of the nodes that all others know at their start.
func (c *cluster) contacts(port int) []string {
	return withPort(c.hosts[:min(seeds, len(c.hosts))], port)
}

func (c *cluster) key() (string, error) {
	key, err := exec.Command(c.sidecar, "keygen").Output()
	c.secret = strings.TrimSpace(string(key))
	return c.secret, err
}

const configuration = `cluster: bench
name: %s
listen: %s
security: {key: %s}
api: {socket: %q, %s}
admin: {socket: %q}
http: {listen: %q}
discovery: {sources: [%s]}
%s`

// startSidecar starts a sidecar, and waits for its socket. Keys that influence the measurement have their default values.
func (c *cluster) startSidecar(i int, key, more string) error {
	n, metrics := &c.nodes[i], withPort(c.hosts, metricsPort)[i]
	n.address, n.admin, n.metrics = c.file(i, ".sock"), c.file(i, ".admin"), "http://"+metrics+"/metrics"
	if c.tuning != "" {
		more += "tuning: {" + c.tuning + "}\n"
	}
	seedList := "{kind: static, complete: false, contacts: [" + strings.Join(c.contacts(starlingPort), ", ") + "]}"
	text := fmt.Sprintf(configuration, nodeName(i), withPort(c.hosts, starlingPort)[i], key, n.address, c.apiKeys,
		n.admin, metrics, cmp.Or(c.source, seedList), more)
	if err := os.WriteFile(c.file(i, ".yaml"), []byte(text), 0o600); err != nil {
		return err
	}
	if c.lab.isolated() {
		n.metrics = "" // it is in another network namespace
	}
	return c.runSidecar(i)
}

// runSidecar starts a process with the configuration that startSidecar has written.
func (c *cluster) runSidecar(i int) (err error) {
	n := &c.nodes[i]
	command := c.lab.onNode(i, c.sidecar, "agent", "--config", c.file(i, ".yaml"))
	cmd := exec.Command(command[0], command[1:]...)
	if c.budget > 0 {
		cmd.Env = []string{"GOMEMLIMIT=" + strconv.Itoa(c.budget*mib)}
	}
	n.process, err = c.lab.Start(c.file(i, ".log"), cmd)
	if err != nil {
		return err
	}
	return n.process.Listens("unix", n.address)
}

// sidecars returns a function that starts a sidecar and an application with this role on each node.
func sidecars(role string) func(*cluster) error {
	return func(c *cluster) error {
		key, err := c.key()
		for i := 0; i < len(c.nodes) && err == nil; i++ {
			argument, more := nodeName(i), ""
			if role == "forwarded" {
				argument = withPort(c.hosts, endpointPort)[i]
				more = fmt.Sprintf("forward: [{method: bench.all, url: 'http://%s/'}]\n", argument)
			}
			if err = c.startSidecar(i, key, more); err == nil {
				err = c.startApp(c.app, role, c.nodes[i].address, argument)
			}
		}
		return err
	}
}

// servers returns a function that starts NATS servers on the first nodes (0: on all), and an application on each node.
func servers(server, role string, count int) func(*cluster) error {
	return func(c *cluster) error {
		hosts, certificates := c.hosts, c.file(0, ".tls")
		if count > 0 {
			hosts = hosts[:min(count, len(hosts))]
		}
		var ips []net.IP
		for _, host := range hosts {
			ips = append(ips, net.ParseIP(host))
		}
		err := errors.Join(os.Mkdir(certificates, 0o700), load.WriteCertificate(certificates, ips))
		trusted := filepath.Join(certificates, "certificate.pem")
		c.env = []string{"SSL_CERT_FILE=" + trusted, "NODE_EXTRA_CA_CERTS=" + trusted}
		clients := withPort(hosts, natsPort)
		for i := 0; i < len(c.nodes) && err == nil; i++ {
			c.nodes[i].address = "tls://" + clients[i%len(clients)]
			if i < len(hosts) {
				arguments := append([]string{server, certificates, clients[i], strconv.Itoa(i)}, withPort(hosts, natsRoutePort)...)
				cmd := exec.Command(c.app, arguments...)
				if count > 0 {
					cmd.Env = []string{"GOMAXPROCS="} // a central server has a machine of its own
				}
				c.nodes[i].process, err = c.lab.Start(c.file(i, ".log"), cmd)
			}
			err = errors.Join(err, c.startApp(c.app, role, c.nodes[i].address, nodeName(i)))
		}
		return err
	}
}

// startRedis returns a function that starts one server, and an application with this role on each node.
func startRedis(role string) func(*cluster) error {
	return func(c *cluster) error {
		if err := startRedisServer(c); err != nil {
			return err
		}
		return c.startApps(func(i int) []string { return []string{c.app, role, c.nodes[i].address} })
	}
}

// startRedisServer starts the server on the first node, and gives its address to all.
func startRedisServer(c *cluster) error {
	address := withPort(c.hosts, redisPort)[0]
	cmd := exec.Command("redis-server", "--bind", c.hosts[0], "--port", strconv.Itoa(redisPort), "--save", "")
	cmd.Dir = c.lab.dir
	server, err := c.lab.Start(c.file(0, ".log"), cmd)
	if err != nil {
		return err
	}
	c.nodes[0].process = server
	for i := range c.nodes {
		c.nodes[i].address = address
	}
	return server.Listens("tcp", address)
}

// startApps starts a system that has one process on each node.
func (c *cluster) startApps(command func(i int) []string) (err error) {
	for i := 0; i < len(c.nodes) && err == nil; i++ {
		err = c.startApp(command(i)...)
	}
	return err
}

func startEmbedded(c *cluster) error {
	key, err := c.key()
	if err != nil {
		return err
	}
	return c.startApps(func(i int) []string {
		return append([]string{c.app, nodeName(i), key, withPort(c.hosts, starlingPort)[i]}, c.contacts(starlingPort)...)
	})
}

func startLoop(c *cluster) error {
	endpoints := withPort(c.hosts, endpointPort)
	return c.startApps(func(i int) []string { return append([]string{c.app, "loop", endpoints[i]}, endpoints...) })
}

func startDskit(c *cluster) error {
	return c.startApps(func(i int) []string { return append([]string{c.app, c.hosts[i]}, c.contacts(dskitPort)...) })
}

func startSerf(c *cluster) error {
	return c.startApps(func(i int) []string { return []string{c.app, nodeName(i), c.hosts[i], c.hosts[0]} })
}

// startErlang starts one virtual machine for each node. All use the same port, so they need no port mapper (epmd).
// The application connects the full mesh itself, which spares a large cluster the name exchange of the module global.
func startErlang(c *cluster) error {
	var names []string
	for _, host := range c.hosts {
		names = append(names, "bench@"+host)
	}
	return c.startApps(func(i int) []string {
		return append([]string{"erl", "-noshell", "-pa", filepath.Dir(c.app), "-start_epmd", "false", "-erl_epmd_port", "4370", "-name", names[i],
			"-setcookie", "bench", "-kernel", "inet_dist_use_interface", "{" + strings.ReplaceAll(c.hosts[i], ".", ",") + "}",
			"+S", "1:1", "+sbwt", "none", "-connect_all", "false", "-s", "bench", "-extra"}, names...)
	})
}

func withPort(hosts []string, port int) []string {
	list := make([]string, len(hosts))
	for i, host := range hosts {
		list[i] = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return list
}
