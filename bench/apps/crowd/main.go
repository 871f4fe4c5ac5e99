// Command crowd plays the rest of a large cluster for a few real sidecars: the other members, the Kubernetes API and
// the readiness probes. It measures nothing.
//
//	crowd KEY API_ADDRESS
//
// It reads orders from standard input, and prints an empty JSON object after each:
//
//	list NAME IP                     lists the pod of a real sidecar
//	probe NAME IP                    waits until that sidecar is ready, and then keeps probing it
//	join COUNT ADDRESS VERSION RANK  adds members, whose messages pass through the real sidecar at the address
//	replace COUNT                    replaces the oldest members, ten per second
package main

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/overlay/keys"
)

func main() {
	key, err := keys.Parse(os.Args[1])
	check(err)
	listener, err := net.Listen("tcp", os.Args[2])
	check(err)
	api := newKubernetes()
	go func() { check(http.Serve(listener, api)) }()
	c := newCrowd(key, api)
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		check(c.obey(orders.Text()))
		fmt.Println("{}")
	}
}

func (c *crowd) obey(line string) (err error) {
	order, arguments, _ := strings.Cut(line, " ")
	var p pod
	var count int
	switch order {
	case "list":
		_, err = fmt.Sscan(arguments, &p.name, &p.ip)
		c.api.set(p, starting)
	case "probe":
		_, err = fmt.Sscan(arguments, &p.name, &p.ip)
		c.api.probe(p)
	case "join":
		var relay string
		_, err = fmt.Sscan(arguments, &count, &relay, &c.version, &c.rankMax)
		check(err)
		c.join(count, relay)
	case "replace":
		_, err = fmt.Sscan(arguments, &count)
		c.deploy(count)
	default:
		err = fmt.Errorf("unknown order %q", order)
	}
	return err
}

func check(err error) {
	if err != nil {
		load.Exit(err)
	}
}
