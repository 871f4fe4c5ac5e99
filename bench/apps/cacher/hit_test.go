package main

import (
	"context"
	"strconv"
	"testing"

	"github.com/hashicorp/golang-lru/v2/expirable"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/client/clienttest"
)

// BenchmarkHit reads 1,000 cached keys in turn. `make bench-caches` runs it.
func BenchmarkHit(b *testing.B) {
	ctx := b.Context()
	c, err := client.Dial(ctx, client.Options{Socket: clienttest.Start(b, 1).Socket("node-1")})
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	own, err := c.Cache(ctx, "hits", func(_ context.Context, key string) (string, error) { return key, nil },
		client.CacheOptions{})
	if err != nil {
		b.Fatal(err)
	}
	other := expirable.NewLRU[string, string](10_000, nil, ttl)
	keys := make([]string, 1000)
	for n := range keys {
		keys[n] = "item-" + strconv.Itoa(n)
		other.Add(keys[n], keys[n])
		_, _ = own.Get(ctx, keys[n])
	}
	b.Run("starling", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			_, _ = own.Get(ctx, keys[n%len(keys)])
		}
	})
	b.Run("expirable", func(b *testing.B) {
		for n := 0; b.Loop(); n++ {
			other.Get(keys[n%len(keys)])
		}
	})
}
