package main

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/rpc/client"
)

// useCache carries out the commands for the cache and its database.
func (d *driver) useCache(ctx context.Context, c *command) (_ object, err error) {
	switch c.Do {
	case "cache":
		d.cache, err = d.client.Cache(ctx, c.Name, func(_ context.Context, key string) (string, error) {
			stored, _ := d.database.Load(key)
			d.show(object{"saw": "load", "key": key})
			d.awaitGate(c)
			if text, ok := stored.(string); ok {
				return text, nil
			}
			return "", errors.New("no such key")
		}, client.CacheOptions{})
	case "commit":
		d.database.Store(c.Key, c.Text)
	case "get":
		text, failure := d.cache.Get(ctx, c.Key)
		return object{"text": text, "failed": failure != nil}, nil
	case "invalidate":
		for n := range c.Count {
			d.cache.Invalidate(strings.Repeat("k", c.Length) + strconv.Itoa(n))
		}
		d.cache.Invalidate(c.Key)
	case "clear":
		d.cache.Clear()
	}
	return nil, err
}
