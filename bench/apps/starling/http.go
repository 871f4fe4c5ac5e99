package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/starlingmesh/starling/bench/apps/starling/app"
	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/rpc/client"
)

// serveHTTP responds to each request with its body, until the process ends.
func serveHTTP(ctx context.Context, address string) error {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	go func() {
		load.Exit(http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body) // the caller checks the response
			_, _ = w.Write(body)
		})))
	}()
	return nil
}

// forwarded calls the method that each sidecar forwards to the HTTP server of its application.
func forwarded(ctx context.Context, socket, address string) error {
	if err := serveHTTP(ctx, address); err != nil {
		return err
	}
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: "bench", Wait: true})
	if err != nil {
		return err
	}
	return app.Serve(ctx, sidecar, load.Guest)
}

// loop sends a request to all addresses in parallel, on connections that stay open.
func loop(ctx context.Context, own string, addresses []string) error {
	if err := serveHTTP(ctx, own); err != nil {
		return err
	}
	a := load.Application{Caller: func() (load.Call, error) {
		c := &http.Client{Transport: &http.Transport{}}
		return func(ctx context.Context, _ load.Request) (int, error) {
			var replies atomic.Int32
			var wg sync.WaitGroup
			for _, address := range addresses {
				wg.Go(func() {
					if post(ctx, c, address) == nil {
						replies.Add(1)
					}
				})
			}
			wg.Wait()
			return int(replies.Load()), nil
		}, nil
	}}
	return a.Serve(ctx)
}

func post(ctx context.Context, c *http.Client, address string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/", bytes.NewReader(make([]byte, load.Small)))
	if err != nil {
		return err
	}
	response, err := c.Do(r)
	if err != nil {
		return err
	}
	n, err := io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK || n != load.Small {
		err = fmt.Errorf("status %d with %d bytes", response.StatusCode, n)
	}
	return errors.Join(err, response.Body.Close())
}
