// Shop is a web service with a cache, a count of all users and a configuration that a deploy script reloads. It serves:
//
//	GET, PUT /prices/ITEM     a price; the directory $PRICES (default prices) stands in for your database
//	PUT, DELETE /users/NAME   a user of this instance
//	GET /users                the number of users of all instances
//	GET /config               the loaded contents of the file $CONFIG (default config.json)
//
// It listens on $ADDRESS (default :8080). The file looks like {"version": "v1", "discount": 5}.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// stopTimeout leaves the sidecar a part of the 30 seconds that Kubernetes gives a pod to stop.
const stopTimeout = 20 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	err := run(ctx, slog.New(slog.NewTextHandler(os.Stderr, nil)))
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run serves until stopping ends, and then finishes the open requests.
func run(stopping context.Context, log *slog.Logger) (err error) {
	var background sync.WaitGroup
	defer background.Wait()
	// The last requests still need purges and reloads, so ctx outlasts the signal.
	ctx, cancel := context.WithCancel(context.WithoutCancel(stopping))
	defer cancel()

	// With Optional, the shop starts even without its sidecar, and connects later.
	c, err := client.Dial(ctx, client.Options{Application: "shop", Optional: true, Log: log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	prices := &priceList{dir: cmp.Or(os.Getenv("PRICES"), "prices")}
	prices.cache, err = newCache(ctx, c, prices.dir)
	if err != nil {
		return err
	}
	online := &users{client: c, log: log}
	if err := c.Handle(ctx, "users.count", client.JSONHandler(online.count)); err != nil {
		return err
	}
	config := &configFile{path: cmp.Or(os.Getenv("CONFIG"), "config.json")}
	recovered := client.HandlerOptions{Recover: "config.reload"} // a process that has missed a reload gets another one
	if err := c.HandleWith(ctx, "config.reload", recovered, client.JSONHandler(config.reload)); err != nil {
		return err
	}

	// The first load follows the registration. Otherwise a reload between the two could succeed without this process.
	if _, err := config.load(); err != nil {
		return err
	}
	background.Go(func() { config.watch(ctx, log) })

	// The port opens last, so that no user gets a response before the configuration is loaded.
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", cmp.Or(os.Getenv("ADDRESS"), ":8080"))
	if err != nil {
		return err
	}
	server := &http.Server{Handler: routes(prices, online, config), ReadHeaderTimeout: time.Minute}
	defer func() { err = errors.Join(err, server.Close()) }()
	failed := make(chan error, 1)
	background.Go(func() { failed <- server.Serve(listener) })
	log.Info("the shop serves", "address", listener.Addr())
	select {
	case err := <-failed:
		return err
	case <-stopping.Done():
	}

	// Open requests can still publish and call, so the HTTP server stops first.
	closing, cancelClosing := context.WithTimeout(ctx, stopTimeout)
	defer cancelClosing()
	return errors.Join(server.Shutdown(closing), c.Flush(closing), c.Drain(closing))
}

func routes(prices *priceList, online *users, config *configFile) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /prices/{item}", prices.serveGet)
	mux.HandleFunc("PUT /prices/{item}", prices.servePut)
	mux.HandleFunc("PUT /users/{name}", online.servePut)
	mux.HandleFunc("DELETE /users/{name}", online.serveDelete)
	mux.HandleFunc("GET /users", online.serveTotal)
	mux.HandleFunc("GET /config", config.serveGet)
	return mux
}
