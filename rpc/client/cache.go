package client

import (
	"cmp"
	"container/list"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"sync"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	cacheBound = 5 * time.Second // of a lease, of an entry without one, and until a key is dropped again
	keysMax    = 10_000          // beyond this many keys that wait to be dropped again, allKeys replaces them
	allKeys    = "\xff"          // it is not valid UTF-8, so no message has such a key
)

// CacheOptions are the options of [Client.Cache].
type CacheOptions struct {
	TTL     time.Duration // the longest life of an entry; the default is 300 seconds
	MaxSize int           // beyond this many entries, the least recently used one is dropped; the default is 10,000
}

// CacheStats counts how often Get needed no load of its own, how often it did, and how often all entries were dropped.
type CacheStats struct {
	Hits    uint64 `json:"hits"`
	Loads   uint64 `json:"loads"`
	Flushes uint64 `json:"flushes"`
}

// A Cache has the results of a function in this process. Its methods are safe for concurrent use.
type Cache[V any] struct {
	client        *Client
	topic, sender string
	load          func(context.Context, string) (V, error)
	opts          CacheOptions
	began         time.Time // the times below count from it, because the monotonic clock alone is faster to read

	mu            sync.Mutex // guards the rest
	entries       map[string]*cached[V]
	used          list.List                // the keys of the loaded entries, the least recently used first
	again         map[string]time.Duration // when a key is dropped again
	leasedUntil   time.Duration
	doubt, logged string
	stats         CacheStats
}

type cached[V any] struct {
	value          V
	err            error
	done           chan struct{}
	began, expires time.Duration
	place          *list.Element // nil while it is loading
}

// Cache returns a cache of load, whose invalidations reach each cache with this name. An entry lives only five seconds
// while the sidecar of this process, or of another instance with this cache, is known to be absent. ctx limits only the
// wait for the sidecar.
func (c *Client) Cache[V any](
	ctx context.Context, name string, load func(ctx context.Context, key string) (V, error), o CacheOptions,
) (*Cache[V], error) {
	if name == "" || load == nil || o.TTL < 0 || o.MaxSize < 0 {
		return nil, newError("BAD_REQUEST", "a cache needs a name and a function, and no option can be negative")
	}
	cache := &Cache[V]{
		client: c, topic: "starling-cache." + name, sender: rand.Text(), load: load, began: time.Now(),
		opts:    CacheOptions{TTL: min(cmp.Or(o.TTL, 300*time.Second), forever), MaxSize: cmp.Or(o.MaxSize, 10_000)},
		entries: map[string]*cached[V]{}, again: map[string]time.Duration{},
	}
	if _, exists := c.caches.LoadOrStore(cache.topic, cache.renew); exists {
		return nil, newError("BAD_REQUEST", "the client already has the cache "+name)
	}
	if err := cache.connect(ctx); err != nil {
		c.caches.Delete(cache.topic)
		return nil, fmt.Errorf("cache %s: %w", name, err)
	}
	return cache, nil
}

// Get returns the value of a key, and loads it if needed. Callers share a load and its error, and the value. So the
// load goes on if ctx ends, and needs a timeout of its own. It must not get its own key. A panic becomes its error.
func (c *Cache[V]) Get(ctx context.Context, key string) (value V, _ error) {
	c.mu.Lock()
	now, e := time.Since(c.began), c.entries[key]
	if e != nil && now < e.expires && now < max(c.leasedUntil, e.began+cacheBound) {
		c.stats.Hits++
	} else {
		e = c.loadLocked(context.WithoutCancel(ctx), now, key)
	}
	if e.place != nil {
		c.used.MoveToBack(e.place)
		c.mu.Unlock()
		return e.value, nil
	}
	c.mu.Unlock()
	select {
	case <-e.done:
		return e.value, e.err
	case <-ctx.Done():
		return value, context.Cause(ctx)
	}
}

// Invalidate drops a key in every worker, now and again after five seconds. It does not wait, even without a sidecar.
// If the key is not valid UTF-8 or too large for a message, the other workers drop all keys.
func (c *Cache[V]) Invalidate(key string) {
	c.mu.Lock()
	c.dropLocked(key)
	c.mu.Unlock()
	keys, err := JSON([]string{key})
	if err != nil || len(keys.Data) > cmp.Or(c.client.Node().MessageMax, awayBatchBytes) {
		keys = Payload{}
	}
	if _, err := c.client.Publish(c.client.closed, c.topic, keys, invalidation, Metadata("from", c.sender)); err != nil {
		c.client.failures.add("an invalidation was not sent", "cache", c.topic, "err", err)
	}
}

// Clear is like Invalidate, for all keys. A worker that starts or recovers need not call it.
func (c *Cache[V]) Clear() { c.Invalidate(allKeys) }

// Stats returns the counts of this process.
func (c *Cache[V]) Stats() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// connect receives the invalidations, and serves the method that shows other nodes who has the cache.
func (c *Cache[V]) connect(ctx context.Context) error {
	lasting, cancel := context.WithCancel(c.client.closed)
	stop := context.AfterFunc(ctx, cancel)
	events, err := c.client.ListenWith(lasting, c.topic, SkipWhenSlow())
	if err == nil {
		err = c.client.Handle(ctx, c.topic, func(context.Context, *Request) (Payload, error) { return JSON(c.Stats()) })
	}
	if !stop() || err != nil {
		cancel()
		return cmp.Or(context.Cause(ctx), err)
	}
	c.client.running.Go(func() { events(c.receive) })
	return nil
}

func (c *Cache[V]) loadLocked(ctx context.Context, now time.Duration, key string) *cached[V] {
	c.logLapseLocked(now)
	c.removeLocked(key)
	e := &cached[V]{done: make(chan struct{}), began: now, expires: now + c.opts.TTL}
	if again := max(c.again[key], c.again[allKeys]); again > now {
		e.expires = min(e.expires, again)
	}
	c.entries[key] = e
	c.stats.Loads++
	go func() {
		defer c.finish(key, e)
		e.err = errors.New("the load has not returned")
		e.value, e.err = c.load(ctx, key)
	}()
	return e
}

func (c *Cache[V]) finish(key string, e *cached[V]) {
	if v := recover(); v != nil {
		e.err = fmt.Errorf("the load panicked: %v\n%s", v, debug.Stack())
	}
	defer close(e.done)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.entries[key] != e: // an invalidation has overtaken it
	case e.err != nil:
		c.removeLocked(key)
	default:
		e.place = c.used.PushBack(key)
	}
	if c.used.Len() > c.opts.MaxSize {
		oldest, _ := c.used.Front().Value.(string)
		c.removeLocked(oldest)
	}
}

func (c *Cache[V]) removeLocked(key string) {
	if e := c.entries[key]; e != nil && e.place != nil {
		c.used.Remove(e.place)
	}
	delete(c.entries, key)
}

func (c *Cache[V]) flushLocked() {
	c.stats.Flushes += uint64(min(len(c.entries), 1))
	clear(c.entries)
	c.used.Init()
}

// dropLocked also lets the next entry expire early, because the writer may not have committed yet.
func (c *Cache[V]) dropLocked(key string) {
	c.removeLocked(key)
	if key == allKeys {
		c.flushLocked()
	}
	if len(c.again) >= keysMax {
		clear(c.again)
		key = allKeys
	}
	c.again[key] = time.Since(c.began) + cacheBound
}

// receive ignores errors, because the lease ends with the subscription.
func (c *Cache[V]) receive(e Event, _ error) bool {
	var keys []string
	if json.Unmarshal(e.Payload.Data, &keys) != nil || keys == nil {
		keys = []string{allKeys}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Gap > 0 {
		c.flushLocked()
	} else if e.Metadata["from"] != c.sender {
		for _, key := range keys {
			c.dropLocked(key)
		}
	}
	return true
}

// renew uses the sidecar's time, because the lease can have waited in the socket.
func (c *Cache[V]) renew(lease *starlingv1.CacheLease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Since(c.began)
	until := now + cacheBound - max(time.Since(time.UnixMilli(lease.GetSureAt())), 0)
	if c.leasedUntil <= now && now < until {
		c.flushLocked()
	}
	c.leasedUntil = max(c.leasedUntil, until)
	c.doubt = lease.GetDoubt()
	maps.DeleteFunc(c.again, func(_ string, at time.Duration) bool { return at <= now })
	c.logLapseLocked(now)
}

func (c *Cache[V]) logLapseLocked(now time.Duration) {
	why := ""
	if now >= max(c.leasedUntil, cacheBound) {
		why = c.client.whyNoLease(c.doubt)
	}
	if why == "" && c.logged != "" {
		c.client.loud().Warn("entries of the cache have their full life again", "cache", c.topic)
	} else if why != c.logged && c.client.closing.Err() == nil {
		c.client.loud().Warn("entries of the cache live only 5 seconds", "cache", c.topic, "why", why)
	}
	c.logged = why
}
