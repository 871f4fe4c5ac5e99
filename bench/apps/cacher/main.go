// Command cacher is a worker with a cache in its memory, for the benchmark of outages. Its database is Redis.
//
//	cacher starling SERVER    uses the cache of Starling's library
//	cacher redis SERVER       uses Redis' client-side cache, through rueidis with its defaults
//
// PUT /KEY increases the version of a key, and returns it. GET /COUNT returns a Read for each key from 0 to COUNT-1.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/rueidis"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/bench/outages"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	timeout = time.Second       // of a request to the database
	ttl     = 300 * time.Second // the default of Starling
)

type worker struct {
	database   rueidis.Client
	get        func(ctx context.Context, key string) outages.Read
	invalidate func(key string)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1], os.Args[2])
	stop()
	load.Exit(err)
}

func run(ctx context.Context, system, server string) error {
	options := rueidis.ClientOption{InitAddress: []string{server}, DisableCache: system != "redis"}
	database, err := rueidis.NewClient(options)
	if err != nil {
		return err
	}
	w := &worker{database: database, invalidate: func(string) {}}
	w.get = w.getTracked
	if system == "starling" {
		c, err := client.Dial(ctx, client.Options{Optional: true})
		if err == nil {
			err = w.useStarling(ctx, c)
		}
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
	}
	listener, err := net.Listen("tcp", outages.WorkerPort)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{count}", w.read)
	mux.HandleFunc("PUT /{key}", w.write)
	web := &http.Server{Handler: mux}
	go func() { _ = web.Serve(listener) }() // until Shutdown
	<-ctx.Done()
	return web.Shutdown(context.WithoutCancel(ctx))
}

func readOf(result rueidis.RedisResult) outages.Read {
	version, err := result.AsInt64()
	return outages.Read{Version: version, IsLoad: !result.IsCacheHit(), HasFailed: err != nil && !rueidis.IsRedisNil(err)}
}

func (w *worker) getTracked(ctx context.Context, key string) outages.Read {
	return readOf(w.database.DoCache(ctx, w.database.B().Get().Key(key).Cache(), ttl))
}

func (w *worker) useStarling(ctx context.Context, c *client.Client) error {
	type value struct {
		version   int64
		isCounted atomic.Bool
	}
	cache, err := c.Cache(ctx, "versions", func(ctx context.Context, key string) (*value, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		r := readOf(w.database.Do(ctx, w.database.B().Get().Key(key).Build()))
		if r.HasFailed {
			return nil, errors.New("the database does not respond")
		}
		return &value{version: r.Version}, nil
	}, client.CacheOptions{TTL: ttl})
	if err != nil {
		return err
	}
	w.invalidate = cache.Invalidate
	w.get = func(ctx context.Context, key string) outages.Read {
		v, err := cache.Get(ctx, key)
		if err != nil {
			return outages.Read{HasFailed: true}
		}
		return outages.Read{Version: v.version, IsLoad: !v.isCounted.Swap(true)}
	}
	return nil
}

func (w *worker) read(out http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	count, _ := strconv.ParseUint(r.PathValue("count"), 10, 16) // a health check asks for none
	reads := make([]outages.Read, count)
	var wg sync.WaitGroup
	for key := range reads {
		wg.Go(func() { reads[key] = w.get(ctx, strconv.Itoa(key)) })
	}
	wg.Wait()
	_ = json.NewEncoder(out).Encode(reads) //nolint:errchkjson // the shop counts a missing response
}

func (w *worker) write(out http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	key := r.PathValue("key")
	version, err := w.database.Do(ctx, w.database.B().Incr().Key(key).Build()).AsInt64()
	w.invalidate(key)
	if err != nil {
		http.Error(out, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprint(out, version)
}
