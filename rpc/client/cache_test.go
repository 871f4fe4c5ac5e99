package client_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// cacheWorker has a cache whose value is the time of its load.
type cacheWorker struct {
	*client.Cache[time.Time]

	app *nodetest.App
	mu  sync.Mutex
	log bytes.Buffer
}

func (w *cacheWorker) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *cacheWorker) logged() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

func (w *cacheWorker) loadedAt(key string) time.Time {
	at, _ := w.Get(context.Background(), key)
	return at
}

func loadTime(context.Context, string) (time.Time, error) { return time.Now(), nil }

func newCacheWorker(t *testing.T, n *nodetest.Node, name string) *cacheWorker {
	t.Helper()
	w := &cacheWorker{}
	w.app = n.Connect(client.Options{Log: slog.New(slog.NewTextHandler(w, nil))})
	var err error
	w.Cache, err = w.app.Cache(t.Context(), name, loadTime, client.CacheOptions{})
	succeeds(t, err)
	return w
}

// startCaches returns a cluster with a worker on each node.
func startCaches(t *testing.T, nodes int) (c *nodetest.Cluster, workers []*cacheWorker) {
	t.Helper()
	c = nodetest.Start(t, nodetest.Options{Nodes: nodes, NoApps: true})
	for _, n := range c.Nodes() {
		workers = append(workers, newCacheWorker(t, n, "prices"))
	}
	c.Sleep(3 * time.Second)
	return c, workers
}

// longestStale lets the writer change another cached key twice a second. It returns the longest time for which the
// reader has served an old value. end runs after 20 seconds.
func longestStale(c *nodetest.Cluster, writer, reader *cacheWorker, begin, end func()) (longest time.Duration) {
	const keys = 50
	for n := range keys {
		reader.loadedAt(strconv.Itoa(n))
	}
	begin()
	var written []time.Time
	for step := range 2 * keys {
		c.Sleep(500 * time.Millisecond)
		for n := range keys {
			if at := reader.loadedAt(strconv.Itoa(n)); n < len(written) && !at.After(written[n]) {
				longest = max(longest, time.Since(written[n]))
			}
		}
		if step == 40 {
			end()
		}
		if step < keys {
			written = append(written, time.Now())
			writer.Invalidate(strconv.Itoa(step))
		}
	}
	return longest
}

func TestNoValueIsStaleForLongDuringAnOutage(t *testing.T) {
	type change = func(*nodetest.Cluster)
	for name, outage := range map[string]struct {
		begin, end change
		bound      time.Duration // for the workers of that node; it includes the time to notice
	}{
		"killed":  {func(c *nodetest.Cluster) { c.Node(1).Kill() }, func(c *nodetest.Cluster) { c.Node(1).Start() }, 5},
		"stopped": {func(c *nodetest.Cluster) { c.Node(1).Stop() }, func(c *nodetest.Cluster) { c.Node(1).Start() }, 5},
		"hangs":   {func(c *nodetest.Cluster) { c.Node(1).Pause() }, func(c *nodetest.Cluster) { c.Node(1).Resume() }, 9},
		"cut off": {func(c *nodetest.Cluster) { c.Partition(c.Node(1)) }, (*nodetest.Cluster).Heal, 12},
	} {
		for side, pair := range map[string][2]int{"writer": {0, 1}, "reader": {1, 0}} {
			t.Run(name+" at the "+side, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, workers := startCaches(t, 3)
					writer, reader := workers[pair[0]], workers[pair[1]]
					stale := longestStale(c, writer, reader, func() { outage.begin(c) }, func() { outage.end(c) })
					if t.Logf("stale for %v", stale); stale > outage.bound*time.Second {
						t.Errorf("that is more than %d s", outage.bound)
					}
					if log := reader.logged(); !strings.Contains(log, "only 5 seconds") || !strings.Contains(log, "full life") {
						t.Errorf("the log lacks the beginning or the end:\n%s", log)
					}
				})
			})
		}
	}
}

// A node that loses all its links at once accuses no member, so they stay alive for a long time.
func TestANodeWithoutLinksIsInDoubtAtAnyMomentOfItsPings(t *testing.T) {
	for phase := range 4 {
		synctest.Test(t, func(t *testing.T) {
			c, workers := startCaches(t, 4)
			c.Sleep(time.Duration(phase) * time.Second / 2)
			stale := longestStale(c, workers[0], workers[3], func() { c.Partition(c.Node(4)) }, c.Heal)
			if t.Logf("stale for %v", stale); stale > 11*time.Second {
				t.Error("that is too long")
			}
		})
	}
}

func TestOnlyAnAbsentInstanceWithTheCacheShortensItsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		prices, stock := newCacheWorker(t, c.Node(1), "prices"), newCacheWorker(t, c.Node(1), "stock")
		restarting := newCacheWorker(t, c.Node(2), "prices")
		newCacheWorker(t, c.Node(3), "stock")
		began := prices.loadedAt("hot")
		restarting.app.Kill()
		c.Sleep(10 * time.Second)
		newCacheWorker(t, c.Node(2), "prices")
		c.Node(3).Kill()
		c.Sleep(2 * time.Minute)

		if !prices.loadedAt("hot").Equal(began) || prices.logged() != "" {
			t.Errorf("the cache that node-3 lacks has %+v, and logs %s", prices.Stats(), prices.logged())
		}
		first := stock.loadedAt("hot")
		c.Sleep(5 * time.Second)
		if stock.loadedAt("hot").Equal(first) || !strings.Contains(stock.logged(), "starling forget node-3") {
			t.Errorf("the cache of node-3 has %+v, and logs %s", stock.Stats(), stock.logged())
		}
		if got := c.Node(1).Metrics()["starling_caches_in_doubt"]; got != 1 {
			t.Errorf("the metric is %v", got)
		}
		status, err := prices.app.Status(t.Context())
		succeeds(t, err)
		namesStock := func(f *starlingv1.Finding) bool { return strings.Contains(f.GetFix(), "entries of stock live") }
		if !slices.ContainsFunc(status.GetFindings(), namesStock) {
			t.Errorf("the checks show %+v", status.GetFindings())
		}
	})
}

func TestTheFirstInvalidationOfANodeSurvivesAShortCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, workers := startCaches(t, 3)
		c.Node(1).Kill()
		c.Sleep(time.Second)
		old := workers[1].loadedAt("a")
		workers[0].Invalidate("a")
		workers[0].app.Kill()
		c.Node(1).Start()
		c.Sleep(5 * time.Second)
		if workers[1].loadedAt("a").Equal(old) {
			t.Error("the old value stays")
		}
	})
}

func TestAnInvalidationCostsEachWorkerTwoLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, workers := startCaches(t, 3)
		for step := range 100 {
			if step == 1 {
				workers[0].Invalidate("a")
			}
			for _, w := range workers {
				w.loadedAt("a")
			}
			c.Sleep(time.Second)
		}
		for n, w := range workers {
			if got, want := w.Stats(), (client.CacheStats{Hits: 97, Loads: 3}); got != want {
				t.Errorf("worker %d has %+v, want %+v", n, got, want)
			}
		}
	})
}

func TestTooManyInvalidationsWithoutASidecarBecomeOneClear(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, workers := startCaches(t, 3)
		events, err := workers[1].app.ListenWith(t.Context(), "starling-cache.prices", client.SkipWhenSlow())
		succeeds(t, err)
		c.Node(1).Kill()
		c.Sleep(time.Second)
		began := time.Now()
		for n := range 2000 {
			workers[0].Invalidate(strings.Repeat("k", 1000) + strconv.Itoa(n))
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the writer waited for %v", waited)
		}
		c.Node(1).Start()
		for e, err := range events {
			if succeeds(t, err); e.Gap == 0 && len(e.Payload.Data) == 0 {
				break
			}
		}
	})
}

func confirmSubscription(f *starlingv1.ClientFrame) []*starlingv1.ServerFrame {
	if f.GetSubscribe() == nil {
		return nil
	}
	done := &starlingv1.Registered{Id: f.GetSubscribe().GetId()}
	return []*starlingv1.ServerFrame{{Frame: &starlingv1.ServerFrame_Registered{Registered: done}}}
}

// leaselessCache returns a cache whose sidecar sends no lease.
func leaselessCache[V any](
	t *testing.T, o client.CacheOptions, load func(context.Context, string) (V, error),
) *client.Cache[V] {
	t.Helper()
	answer := func(_ int, f *starlingv1.ClientFrame, _ *rawsession.Conn) []*starlingv1.ServerFrame {
		return confirmSubscription(f)
	}
	c := dialFakeWith(t, client.Options{Log: slog.New(slog.DiscardHandler)}, answer)
	cache, err := c.Cache(t.Context(), "prices", load, o)
	succeeds(t, err)
	if _, err := c.Cache(t.Context(), "prices", load, o); err == nil {
		t.Error("a second cache has the same name")
	}
	return cache
}

func TestAnEntryEndsWithItsTTLOrItsPlaceOrAfterFiveSecondsWithoutALease(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			loads := 0
			cache := leaselessCache(t, client.CacheOptions{TTL: ttl, MaxSize: 2}, func(context.Context, string) (int, error) {
				loads++
				return loads, nil
			})
			var got []int
			get := func(keys ...string) {
				for _, key := range keys {
					n, _ := cache.Get(t.Context(), key)
					got = append(got, n)
				}
			}
			get("a", "b", "a", "c", "a", "b")
			time.Sleep(min(ttl, 5*time.Second) - time.Nanosecond)
			get("b")
			time.Sleep(time.Nanosecond)
			get("b")
			if want := []int{1, 2, 1, 3, 1, 4, 4, 5}; !slices.Equal(got, want) {
				t.Errorf("with %v, the loads are %v, want %v", ttl, got, want)
			}
		})
	}
}

func TestCallersShareALoadThatNoneOfThemCancels(t *testing.T) {
	for name, end := range map[string]func(context.Context) error{
		"succeeds": context.Context.Err,
		"fails":    func(context.Context) error { return errors.New("no database") },
		"panics":   func(context.Context) error { panic("no database") },
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := leaselessCache(t, client.CacheOptions{}, func(ctx context.Context, _ string) (any, error) {
				time.Sleep(time.Second)
				return nil, end(ctx)
			})
			impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			if _, err := cache.Get(impatient, "a"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: the first caller gets %v", name, err)
			}
			_, err := cache.Get(t.Context(), "a")
			if (err == nil) != (name == "succeeds") || cache.Stats().Loads != 1 {
				t.Errorf("%s: the second caller gets %v, with %+v", name, err, cache.Stats())
			}
			if _, again := cache.Get(t.Context(), "a"); (cache.Stats().Loads == 1) != (again == nil) {
				t.Errorf("%s: the third caller gets %v, with %+v", name, again, cache.Stats())
			}
		})
	}
}

func TestALoadThatAnInvalidationOvertakesIsNeitherSharedNorKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		cache := leaselessCache(t, client.CacheOptions{}, func(context.Context, string) (string, error) {
			if time.Since(began) > 0 {
				return "new", nil
			}
			time.Sleep(2 * time.Second)
			return "old", nil
		})
		go func() { _, _ = cache.Get(t.Context(), "a") }()
		time.Sleep(time.Second)
		cache.Invalidate("a")
		for range 2 {
			if got, _ := cache.Get(t.Context(), "a"); got != "new" {
				t.Errorf("after %v, the value is %s", time.Since(began), got)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestACacheWithoutAFunctionTakesOneForEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := leaselessCache[time.Time](t, client.CacheOptions{}, nil)
		if _, err := cache.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "GetWith") {
			t.Errorf("Get returns %v", err)
		}
		for range 2 {
			_, err := cache.GetWith(t.Context(), "a", loadTime)
			succeeds(t, err)
		}
		if got, want := cache.Stats(), (client.CacheStats{Hits: 1, Loads: 1}); got != want {
			t.Errorf("the cache has %+v, want %+v", got, want)
		}
	})
}

func TestLoadsInACircleFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needs := map[string]string{"own": "own", "a": "b", "b": "a", "left": "base", "right": "base"}
		var cache *client.Cache[string]
		cache = leaselessCache(t, client.CacheOptions{}, func(ctx context.Context, key string) (string, error) {
			time.Sleep(time.Second)
			if needs[key] == "" {
				return key, nil
			}
			return cache.Get(ctx, needs[key])
		})
		var callers sync.WaitGroup
		for key, needed := range needs {
			callers.Go(func() {
				_, err := cache.Get(t.Context(), key)
				if fails := err != nil && strings.Contains(err.Error(), "its own key"); fails != (needed != "base") {
					t.Errorf("the key %s gets %v", key, err)
				}
			})
		}
		callers.Wait()
	})
}

func TestAHitAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := leaselessCache(t, client.CacheOptions{}, loadTime)
		if n := testing.AllocsPerRun(100, func() { _, _ = cache.Get(t.Context(), "a") }); n > 0 {
			t.Errorf("%v allocations", n)
		}
	})
}

func TestAnInvalidationIsSentAgainUntilASidecarAcceptsIt(t *testing.T) {
	for _, fate := range []string{"OVERLOADED", "NOT_JOINED", "crash"} {
		for _, isOvertaken := range []bool{false, true} {
			t.Run(fate+"/overtaken="+strconv.FormatBool(isOvertaken), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { loseAnInvalidation(t, fate, isOvertaken) })
			})
		}
	}
}

// loseAnInvalidation lets a sidecar refuse the first invalidation, or crash with it. It can accept a later one first.
func loseAnInvalidation(t *testing.T, fate string, isOvertaken bool) {
	var first, attempts atomic.Uint32
	answer := func(_ int, f *starlingv1.ClientFrame, conn *rawsession.Conn) (frames []*starlingv1.ServerFrame) {
		if f.GetStart() == nil {
			return confirmSubscription(f)
		}
		respond := func(done *starlingv1.CallDone) {
			frames = append(frames, &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Done{Done: done}})
		}
		if bytes.Contains(f.GetStart().GetAbcast().GetPayload().GetData(), []byte("apple")) && attempts.Add(1) == 1 {
			first.Store(f.GetStart().GetId())
			if isOvertaken {
				return nil
			}
		} else {
			respond(&starlingv1.CallDone{Id: f.GetStart().GetId()})
		}
		id := first.Swap(0)
		if id != 0 && fate == "crash" {
			time.AfterFunc(time.Second, func() { _ = conn.Close() })
		} else if id != 0 {
			failure := &starlingv1.CallDone_Failure{Failure: &starlingv1.Failure{Reason: fate}}
			respond(&starlingv1.CallDone{Id: id, Result: failure})
		}
		return frames
	}
	c := dialFakeWith(t, client.Options{Log: slog.New(slog.DiscardHandler)}, answer)
	cache, err := c.Cache(t.Context(), "prices", loadTime, client.CacheOptions{})
	succeeds(t, err)

	cache.Invalidate("apple")
	synctest.Wait()
	if isOvertaken {
		cache.Invalidate("pear")
	}

	if err := c.Flush(t.Context()); err != nil || attempts.Load() != 2 {
		t.Errorf("after %d attempts, Flush has returned %v", attempts.Load(), err)
	}
}
