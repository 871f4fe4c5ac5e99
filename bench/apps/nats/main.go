// Command nats runs a NATS server, or the benchmark application that is connected to one.
//
//	nats server CERTIFICATES CLIENTS SELF ADDRESS...   runs the server with the number SELF; applications connect to CLIENTS
//	nats app URL NAME                                  runs the application that makes calls and publishes messages
//	nats store CERTIFICATES CLIENTS SELF ADDRESS...    runs the server with JetStream
//	nats state URL                                     runs the application that reads and writes entries
package main

import (
	"context"
	"crypto/tls"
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

// serve runs a server with the default options. It uses TLS with the applications, and with other servers if there are
// any.
func serve(certificates, clients string, self int, addresses []string, store bool) error {
	config, err := load.TLS(certificates)
	if err != nil {
		return err
	}
	o := &server.Options{ServerName: "node-" + strconv.Itoa(self), NoLog: true, NoSigs: true}
	o.TLSConfig = &tls.Config{Certificates: config.Certificates, MinVersion: tls.VersionTLS13}
	o.TLSTimeout = patience.Seconds()
	if o.Host, o.Port, err = split(clients); err != nil {
		return err
	}
	if len(addresses) > 1 {
		o.Cluster = server.ClusterOpts{Name: "bench", TLSConfig: config, TLSTimeout: patience.Seconds()}
		o.Cluster.Host, o.Cluster.Port, err = split(addresses[self])
		if err != nil {
			return err
		}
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
