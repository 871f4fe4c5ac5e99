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

	"github.com/starlingmesh/starling/rpc/client"
)

// priceBytesMax limits a request's body. A larger one gets status 400.
const priceBytesMax = 1024

// priceList reads and writes prices. The directory stands in for a database.
type priceList struct {
	dir   string
	cache *client.Cache[[]byte]
}

func newCache(ctx context.Context, c *client.Client, dir string) (*client.Cache[[]byte], error) {
	load := func(_ context.Context, item string) ([]byte, error) { return fs.ReadFile(os.DirFS(dir), item) }
	return c.Cache(ctx, "prices", load, client.CacheOptions{})
}

func (p *priceList) set(item string, price []byte) error {
	// Commit first.
	if err := os.WriteFile(filepath.Join(p.dir, item), price, 0o600); err != nil { //nolint:gosec // see itemOf
		return err
	}
	p.cache.Invalidate(item)
	return nil
}

// itemOf returns a name without slashes, so that a request cannot leave the directory.
func itemOf(r *http.Request) string { return filepath.Base(r.PathValue("item")) }

func (p *priceList) serveGet(w http.ResponseWriter, r *http.Request) {
	price, err := p.cache.Get(r.Context(), itemOf(r))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		http.NotFound(w, r)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "text/plain")
		fmt.Fprintf(w, "%s", price) //nolint:gosec // it is plain text
	}
}

func (p *priceList) servePut(w http.ResponseWriter, r *http.Request) {
	price, err := io.ReadAll(http.MaxBytesReader(w, r.Body, priceBytesMax))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err := p.set(itemOf(r), price); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
