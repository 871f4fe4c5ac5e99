package explore

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// With the option cache, each process has one, and changes a key whenever it makes a call. Only the caches are judged
// then. The value of a key is the time of its load, and each process loads it just before the change, which is the
// worst moment.

const (
	// A process serves a value that was changed more than staleMax ago.
	staleRead kind = "stale-read"
	// The same within a limit that the manual states: calls would not expect the writer's instance either, or the
	// writer has ended before its sidecar could pass on the invalidation.
	staleByLimit kind = "stale-by-limit"

	// staleMax is five seconds, and the time in which a sidecar notices that another one is silent.
	staleMax = 5*time.Second + 7*time.Second
)

// A change is a write to the database, with its invalidation.
type change struct {
	key    string
	from   *machine
	writer *process
	at     *moment
}

func (w *world) openCache(p *process) (err error) {
	if w.has(withCache) && p.cache == nil {
		loadTime := func(context.Context, string) (time.Time, error) { return time.Now(), nil }
		p.cache, err = p.app.Cache(w.t.Context(), "prices", loadTime, client.CacheOptions{})
	}
	return err
}

func (w *world) loadTime(p *process, key string) time.Time {
	at, err := p.cache.Get(w.t.Context(), key)
	if err != nil {
		w.t.Errorf("%v: a cache has failed: %v", w.sequence, err)
	}
	return at
}

// write changes a key, and reads it in each process when it must be fresh.
func (w *world) write(m *machine, writer *process) {
	c := change{key: strconv.Itoa(len(w.calls)), from: m, writer: writer, at: w.record()}
	for _, f := range c.at.machines {
		for _, p := range f.serving {
			w.loadTime(p, c.key)
		}
	}
	writer.cache.Invalidate(c.key)
	w.after(staleMax, func() {
		now := w.record()
		for _, f := range now.machines {
			if slices.ContainsFunc(f.serving, func(p *process) bool { return !w.loadTime(p, c.key).After(c.at.at) }) {
				w.noteStale(c, &call{from: f.id, began: c.at, ended: now})
			}
		}
	})
}

// noteStale judges a stale read. period stands for a call from the reader's machine, from the change until the read.
func (w *world) noteStale(c change, period *call) {
	k := staleRead
	hasEnded := !slices.Contains(period.ended.machines[c.from.id].serving, c.writer)
	isUnexpected := w.excuse(period, c.from) != "" || w.isOutOfService(period, c.from)
	if (hasEnded || isUnexpected) && !w.isConnected(period, c.from) {
		k = staleByLimit
	}
	f := w.stale[k]
	if f.calls == 0 {
		f.first = fmt.Sprintf("the change at %v on %s (%s) is missing on %s", c.at.at.Sub(w.began), c.from.name,
			c.at.describe(c.from.id, period.from), w.all[period.from].name)
	}
	f.calls++
	w.stale[k] = f
}
