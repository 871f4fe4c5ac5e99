// Command nats runs a NATS server, or the benchmark application that is connected to one.
//
//	nats server CERTIFICATES CLIENTS SELF ADDRESS...   runs the server with the number SELF; applications connect to CLIENTS
//	nats app URL NAME                                  runs the application that makes calls and publishes messages
//	nats store CERTIFICATES CLIENTS SELF ADDRESS...    runs the server with JetStream
//	nats state URL                                     runs the application that reads and writes entries
package main

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/starlingmesh/starling/bench/load"
)

func main() {
	switch role, args := os.Args[1], os.Args[2:]; role {
	case "server", "store":
		self, err := strconv.Atoi(args[2])
		if err == nil {
			err = serve(args[0], args[1], self, args[3:], role == "store")
		}
		load.Exit(err)
	case "state":
		load.Exit(serveState(context.Background(), args[0]))
	default:
		load.Exit(serveApp(args[0], args[1]))
	}
}

// patience limits each wait for a server.
const patience = 30 * time.Second

// connect does not wait for the server, which starts at the same time.
func connect(url string) (*nats.Conn, error) {
	return nats.Connect(url, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
}

// serve runs a server with the default options, and with a TLS connection to each other server of the cluster.
func serve(certificates, clients string, self int, addresses []string, store bool) error {
	config, err := load.TLS(certificates)
	if err != nil {
		return err
	}
	o := &server.Options{ServerName: "node-" + strconv.Itoa(self), NoLog: true, NoSigs: true}
	o.Cluster.Name, o.Cluster.TLSConfig, o.Cluster.TLSTimeout = "bench", config, 30
	if o.Host, o.Port, err = split(clients); err != nil {
		return err
	}
	if o.Cluster.Host, o.Cluster.Port, err = split(addresses[self]); err != nil {
		return err
	}
	for i, address := range addresses {
		if i < self || store && i > self { // JetStream requires that each server has a route
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: address})
		}
	}
	if o.JetStream = store; store {
		o.StoreDir = filepath.Join(certificates, o.ServerName)
	}
	s, err := server.NewServer(o)
	if err != nil {
		return err
	}
	s.Start()
	if !s.ReadyForConnections(patience) {
		return errors.New("the server does not accept connections")
	}
	s.WaitForShutdown()
	return nil
}

func split(address string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	port, err = strconv.Atoi(text)
	return host, port, err
}
