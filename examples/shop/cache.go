package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// expiry repairs what no gap reports, such as the queued purges of a process that exits without a sidecar.
	expiry = 5 * time.Minute
	// priceBytesMax limits a request's body. A larger one gets status 400.
	priceBytesMax = 1024
)

// A cache holds the prices that this process has read. In production, also limit its size.
type cache struct {
	dir    string
	client *client.Client

	mu      sync.Mutex
	entries map[string]*entry
}

type entry struct {
	expires time.Time
	load    func() ([]byte, error) // reads the database only once
}

// subscribe returns when the subscription is in effect, and then applies purges until ctx ends or c closes.
// If the subscription ends earlier, it sends the error to failed.
func subscribe(ctx context.Context, c *client.Client, prices *cache, failed chan<- error) error {
	events, err := c.ListenWith(ctx, "price.changed", client.SkipWhenSlow())
	if err != nil {
		return err
	}
	go func() {
		for event, err := range events {
			switch {
			case ctx.Err() != nil, errors.Is(err, client.ErrClosed):
				return
			case err != nil:
				failed <- err // stop the server, because its cache would go stale
			case event.Gap > 0:
				prices.flush()
			default:
				prices.drop(event.Payload.String())
			}
		}
	}()
	return nil
}

// get stores the entry before it loads the price. A purge or a gap that overtakes the load removes that entry, so the
// old price is not cached.
func (c *cache) get(item string) ([]byte, error) {
	c.mu.Lock()
	e := c.entries[item]
	if e == nil || time.Now().After(e.expires) {
		read := func() ([]byte, error) { return os.ReadFile(c.path(item)) }
		e = &entry{expires: time.Now().Add(expiry), load: sync.OnceValues(read)}
		c.entries[item] = e
	}
	c.mu.Unlock()

	price, err := e.load()
	if err != nil {
		c.drop(item)
	}
	return price, err
}

func (c *cache) set(ctx context.Context, item string, price []byte) error {
	if err := os.WriteFile(c.path(item), price, 0o600); err != nil { // commit first
		return err
	}
	c.drop(item) // this process's own message arrives later

	// The price has changed, so the purge must go out even if the user has disconnected. NoWait queues it while the
	// sidecar is unavailable.
	_, err := c.client.Publish(context.WithoutCancel(ctx), "price.changed", client.Text(item), client.NoWait())
	if err != nil {
		return fmt.Errorf("publish the new price: %w", err)
	}
	return nil
}

func (c *cache) drop(item string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, item)
}

func (c *cache) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.entries)
}

func (c *cache) path(item string) string { return filepath.Join(c.dir, item) }

// itemOf returns a name without slashes, so that a request cannot leave the directory.
func itemOf(r *http.Request) string { return filepath.Base(r.PathValue("item")) }

func (c *cache) serveGet(w http.ResponseWriter, r *http.Request) {
	price, err := c.get(itemOf(r))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		http.NotFound(w, r)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "%s", price)
	}
}

func (c *cache) servePut(w http.ResponseWriter, r *http.Request) {
	price, err := io.ReadAll(http.MaxBytesReader(w, r.Body, priceBytesMax))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err := c.set(r.Context(), itemOf(r), price); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
