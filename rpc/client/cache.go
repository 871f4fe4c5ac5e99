package client

import (
	"cmp"
	"container/list"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	cacheBound = 5 * time.Second // of a lease, of an entry without one, and until a key is dropped again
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
	load          func(context.Context, string) (V, error) // can be nil
	opts          CacheOptions
	began         time.Time // the times below count from it, because the monotonic clock alone is faster to read

	messages atomic.Pointer[subscription] // nil until the cache can have entries

	mu            sync.Mutex // guards the rest
	entries       map[string]*cached[V]
	used          list.List // the keys of the loaded entries, the least recently used first
	again         secondDrops
	leasedUntil   time.Duration
	offeredUntil  time.Duration // the end of the newest lease, which can still wait behind invalidations
	doubt, logged string
	stats         CacheStats
}

type cached[V any] struct {
	needs          loadNeeds
	value          V
	err            error
	done           chan struct{}
	began, expires time.Duration
	place          *list.Element // nil while it is loading
}

// Cache returns a cache of load, whose invalidations reach each cache with this name. An entry lives only five seconds
// while the sidecar of this process, or of another instance with this cache, is known to be absent. ctx limits only the
// wait for the sidecar. load can be nil in a process that only invalidates, or that uses [Cache.GetWith].
func (c *Client) Cache[V any](
	ctx context.Context, name string, load func(ctx context.Context, key string) (V, error), o CacheOptions,
) (*Cache[V], error) {
	if name == "" || o.TTL < 0 || o.MaxSize < 0 {
		return nil, newError("BAD_REQUEST", "a cache needs a name, and no option can be negative")
	}
	cache := &Cache[V]{
		client: c, topic: "starling-cache." + name, sender: rand.Text(), load: load, began: time.Now(),
		opts:    CacheOptions{TTL: min(cmp.Or(o.TTL, 300*time.Second), forever), MaxSize: cmp.Or(o.MaxSize, 10_000)},
		entries: map[string]*cached[V]{},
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
// load goes on if ctx ends, and needs a timeout of its own. A panic becomes its error. A load that asks for its own
// key, with the context that it has got, gets an error.
func (c *Cache[V]) Get(ctx context.Context, key string) (V, error) {
	return c.GetWith(ctx, key, c.load)
}

// GetWith is like Get, with a function for this call.
func (c *Cache[V]) GetWith(
	ctx context.Context, key string, load func(ctx context.Context, key string) (V, error),
) (value V, _ error) {
	if load == nil {
		return value, newError("BAD_REQUEST", "the cache has no function that loads a key; pass one to GetWith")
	}
	c.mu.Lock()
	now, e := time.Since(c.began), c.entries[key]
	if e != nil && now < e.expires && now < max(c.leasedUntil, e.began+cacheBound) {
		c.stats.Hits++
	} else {
		e = c.loadLocked(context.WithoutCancel(ctx), now, key, load)
	}
	if e.place != nil {
		c.used.MoveToBack(e.place)
		c.mu.Unlock()
		return e.value, nil
	}
	c.mu.Unlock()
	return e.await(ctx)
}

func (e *cached[V]) await(ctx context.Context) (value V, _ error) {
	if caller, ok := ctx.Value(loadKey{}).(*loadNeeds); ok {
		caller.count(&e.needs, 1)
		defer caller.count(&e.needs, -1)
		if e.needs.includes(caller) {
			return value, newError("BAD_REQUEST", "a load of the cache asks for its own key")
		}
	}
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
	var messages *subscription
	events, err := c.client.ListenWith(lasting, c.topic, SkipWhenSlow(), func(sub *subscription) { messages = sub })
	if err == nil {
		err = c.client.Handle(ctx, c.topic, func(context.Context, *Request) (Payload, error) { return JSON(c.Stats()) })
	}
	if !stop() || err != nil {
		cancel()
		return cmp.Or(context.Cause(ctx), err)
	}
	c.messages.Store(messages)
	c.client.running.Go(func() {
		defer c.client.caches.Delete(c.topic) // further leases would pile up
		events(c.receive)
	})
	return nil
}

func (c *Cache[V]) loadLocked(
	ctx context.Context, now time.Duration, key string, load func(context.Context, string) (V, error),
) *cached[V] {
	c.logLapseLocked(now)
	c.removeLocked(key)
	e := &cached[V]{done: make(chan struct{}), began: now, expires: now + c.opts.TTL}
	if again := c.again.of(key); again > now {
		e.expires = min(e.expires, again)
	}
	c.entries[key] = e
	c.stats.Loads++
	go func() {
		defer c.finish(key, e)
		e.err = errors.New("the load has not returned")
		e.value, e.err = load(context.WithValue(ctx, loadKey{}, &e.needs), key)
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
	if c.again.add(key, time.Since(c.began)) {
		c.client.loud().Warn("entries of the cache live only 5 seconds", "cache", c.topic,
			"why", "more than 25,000 keys a second are invalidated")
	}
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

// renew uses the sidecar's time, because the lease can have waited in the socket. If that is in the future, the clock
// was set back. The lease takes effect after the invalidations that have arrived before it.
func (c *Cache[V]) renew(lease *starlingv1.CacheLease) {
	c.mu.Lock()
	until := time.Since(c.began) + cacheBound - time.Since(time.UnixMilli(lease.GetSureAt())).Abs()
	c.offeredUntil = until
	c.doubt = lease.GetDoubt()
	c.mu.Unlock()
	if messages := c.messages.Load(); messages != nil {
		messages.events.push(&delivery{then: func() { c.extend(until) }})
	} else {
		c.extend(until)
	}
}

func (c *Cache[V]) extend(until time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Since(c.began)
	if c.leasedUntil <= now && now < until {
		c.flushLocked()
	}
	c.leasedUntil = max(c.leasedUntil, until)
	c.again.age(now)
	c.logLapseLocked(now)
}

func (c *Cache[V]) logLapseLocked(now time.Duration) {
	why := ""
	if now >= max(c.leasedUntil, cacheBound) {
		why = c.client.whyNoLease(c.doubt)
	}
	if why != "" && now < c.offeredUntil {
		why = "invalidations arrive faster than this process handles them"
	}
	if why == "" && c.logged != "" {
		c.client.loud().Warn("entries of the cache have their full life again", "cache", c.topic)
	} else if why != c.logged && c.client.closing.Err() == nil {
		c.client.loud().Warn("entries of the cache live only 5 seconds", "cache", c.topic, "why", why)
	}
	c.logged = why
}
