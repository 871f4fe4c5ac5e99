package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/starlingmesh/starling/bench/load"
)

// These systems start no applications, because each case needs other agents.
var (
	starlingAlone = &system{name: "Starling", program: "features", start: startWithRoutes}
	natsPeer      = natsSystem("NATS", startNATSAlone, nil)
	redisPeer     = &system{name: "Redis", product: "redis", program: "redis", start: startRedisServer}
)

// clusters returns the clusters for one count, not yet started: Starling for each source tree, and then the peer.
func (f feature) clusters(o breadthOptions) (all []*cluster) {
	for i := range o.trees {
		all = append(all, &cluster{system: starlingAlone, treeIndex: i})
	}
	if f.peer != nil {
		all = append(all, &cluster{system: f.peer})
	}
	return all
}

const (
	gatewayKeys = "gateway: {listen: %q, trusted_networks: [127.0.0.0/8]}\n"
	routeKeys   = "forward: [{method: %[1]s, url: 'http://%[2]s/echo'}, {method: %[1]s.0, url: 'http://%[2]s/count'}]\n"
)

// startWithRoutes starts sidecars, and waits until they know each other. The caller's has a gateway, and the others
// have routes.
func startWithRoutes(c *cluster) error {
	key, err := c.key()
	for i := 0; i < len(c.nodes) && err == nil; i++ {
		endpoint := withPort(c.hosts, endpointPort)[i]
		more := fmt.Sprintf(routeKeys, inRoute, endpoint)
		if i == callerNode {
			more = fmt.Sprintf(gatewayKeys, endpoint)
		}
		err = c.startSidecar(i, key, more)
	}
	for i := 0; i < len(c.nodes) && err == nil; i++ {
		_, err = c.runCommand(i, "await", strconv.Itoa(len(c.nodes)))
	}
	return err
}

// startNATSAlone starts one server. It has one core like a sidecar, because idle threads add CPU time.
func startNATSAlone(c *cluster) error {
	certificates := c.file(0, ".tls")
	ips := []net.IP{net.ParseIP(c.hosts[0])}
	if err := errors.Join(os.Mkdir(certificates, 0o700), load.WriteCertificate(certificates, ips)); err != nil {
		return err
	}
	trusted := filepath.Join(certificates, "certificate.pem")
	c.env = []string{"SSL_CERT_FILE=" + trusted, "NODE_EXTRA_CA_CERTS=" + trusted}
	address := withPort(c.hosts, natsPort)[0]
	server, err := c.lab.Start(c.file(0, ".log"), exec.Command(c.app, "server", certificates, address, "0"))
	if err != nil {
		return err
	}
	c.nodes[0].process = server
	for i := range c.nodes {
		c.nodes[i].address = "tls://" + address
	}
	return server.Listens("tcp", address)
}
