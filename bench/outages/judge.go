package outages

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// warmAfter is the time after which a cache that was empty counts as warm.
	warmAfter = 10 * time.Second
	// remainsAfter is the age at which a stale page counts at the end. The purge of a younger one may be on its way.
	remainsAfter = 10 * time.Second
)

// Figures are the counts of one operation, or their sums. Less is better, except for Purges.
type Figures struct {
	Purges       int     `json:"purges"`
	StaleSeconds float64 `json:"stale_seconds"` // of old pages in reachable caches, summed over pages and caches
	AtEnd        int     `json:"at_end"`        // old pages that remain, summed over caches
	Unanswered   int     `json:"unanswered"`    // the part of AtEnd whose sender got no response
	Flushes      int     `json:"flushes"`       // of warm caches
	Untrue       int     `json:"untrue"`        // successes while a reachable cache still had the old page
	StillUntrue  int     `json:"still_untrue"`  // the part of Untrue for which that was so a second later too
	Failed       int     `json:"failed"`        // purges without the status 200
}

func (f *Figures) add(other Figures) {
	f.Purges += other.Purges
	f.StaleSeconds += other.StaleSeconds
	f.AtEnd += other.AtEnd
	f.Unanswered += other.Unanswered
	f.Flushes += other.Flushes
	f.Untrue += other.Untrue
	f.StillUntrue += other.StillUntrue
	f.Failed += other.Failed
}

// A response is what the sender of a purge got.
type response struct {
	entry  string // the machine that accepted the connection; empty if none did
	status int    // 0: no response
}

// A change makes one page old. Each change has its own page.
type change struct {
	at time.Time
	response
}

// content is what the judge knows of one cache.
type content struct {
	old       map[string]*change // by page
	running   bool
	reachable bool // users can get its pages
	emptiedAt time.Time
}

// A judge knows the content of the caches, and counts. It has no clock. Its methods are safe for concurrent use.
type judge struct {
	mu        sync.Mutex // guards the rest
	caches    map[string]*content
	changes   map[string]*change // by page
	began     time.Time          // the current operation
	countedAt time.Time          // figures has the stale seconds up to this time
	figures   Figures
	warm      []string // the cache of each flush in figures
	notes     []string
}

func newJudge() *judge {
	return &judge{caches: map[string]*content{}, changes: map[string]*change{}}
}

// lockAt locks the judge, and counts the stale seconds since the previous event.
func (j *judge) lockAt(now time.Time) {
	j.mu.Lock()
	if !now.After(j.countedAt) {
		return // another goroutine has read the clock later, but got the lock first
	}
	for _, c := range j.caches {
		if c.reachable {
			j.figures.StaleSeconds += float64(len(c.old)) * now.Sub(j.countedAt).Seconds()
		}
	}
	j.countedAt = now
}

// setRunning records that a cache starts or ends. Both leave it empty.
func (j *judge) setRunning(now time.Time, cache string, running bool) {
	j.lockAt(now)
	defer j.mu.Unlock()
	j.caches[cache] = &content{old: map[string]*change{}, running: running, reachable: running, emptiedAt: now}
}

func (j *judge) setReachable(now time.Time, cache string, reachable bool) {
	j.lockAt(now)
	defer j.mu.Unlock()
	j.caches[cache].reachable = reachable
}

// changed records that each running cache has an old version of a page.
func (j *judge) changed(now time.Time, page string) {
	j.lockAt(now)
	defer j.mu.Unlock()
	j.figures.Purges++
	j.changes[page] = &change{at: now}
	for _, c := range j.caches {
		if c.running {
			c.old[page] = j.changes[page]
		}
	}
}

func (j *judge) purged(now time.Time, cache, page string) {
	j.lockAt(now)
	defer j.mu.Unlock()
	delete(j.caches[cache].old, page)
}

func (j *judge) flushed(now time.Time, cache string) {
	j.lockAt(now)
	defer j.mu.Unlock()
	c := j.caches[cache]
	if now.Sub(c.emptiedAt) > warmAfter {
		j.figures.Flushes++
		j.warm = append(j.warm, cache)
		j.noteLocked(now, "%s is flushed while it is warm; stale pages in it: %d", cache, len(c.old))
	}
	clear(c.old)
	c.emptiedAt = now
}

// flushesExcept returns the flushes of the other warm caches in the current operation.
func (j *judge) flushesExcept(cache string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(j.warm), func(name string) bool { return name == cache }))
}

// responded records the response to a purge. If that is a success, it returns the caches that make it untrue.
func (j *judge) responded(page string, r response) (behind []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.changes[page].response = r
	if r.status != 200 {
		j.figures.Failed++
		return nil
	}
	for name, c := range j.caches {
		if c.reachable && c.old[page] != nil {
			behind = append(behind, name)
		}
	}
	if len(behind) > 0 {
		j.figures.Untrue++
	}
	return behind
}

// recheck counts an untrue success again if one of these caches still has the old page.
func (j *judge) recheck(page string, behind []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if slices.ContainsFunc(behind, func(name string) bool { return j.caches[name].old[page] != nil }) {
		j.figures.StillUntrue++
	}
}

// note records an event that helps to explain the figures.
func (j *judge) note(now time.Time, format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.noteLocked(now, format, args...)
}

func (j *judge) noteLocked(at time.Time, format string, args ...any) {
	j.notes = append(j.notes, fmt.Sprintf("%6.2f s  ", at.Sub(j.began).Seconds())+fmt.Sprintf(format, args...))
}

// finish returns the figures and notes of an operation, and begins the next one. It removes the pages that remain,
// so that they count once, and do not burden later operations.
func (j *judge) finish(now time.Time) (Figures, []string) {
	j.lockAt(now)
	defer j.mu.Unlock()
	byTime := func(a, b string) int { return j.changes[a].at.Compare(j.changes[b].at) }
	for _, page := range slices.SortedFunc(maps.Keys(j.changes), byTime) {
		if now.Sub(j.changes[page].at) > remainsAfter {
			j.removeLocked(page)
		}
	}
	figures := j.figures
	notes := j.notes
	j.figures = Figures{}
	j.warm = nil
	j.notes = nil
	j.began = now
	return figures, notes
}

// removeLocked counts and removes the old versions of a page.
func (j *judge) removeLocked(page string) {
	var holders []string
	for _, name := range slices.Sorted(maps.Keys(j.caches)) {
		if j.caches[name].old[page] != nil {
			holders = append(holders, name)
			delete(j.caches[name].old, page)
		}
	}
	if len(holders) == 0 {
		return
	}
	j.figures.AtEnd += len(holders)
	c := j.changes[page]
	got := fmt.Sprint("the status ", c.status)
	if c.status == 0 {
		j.figures.Unanswered += len(holders)
		got = "no response"
	}
	entry := cmp.Or(c.entry, "any entry point")
	j.noteLocked(c.at, "%s changes, and stays stale in %v; its sender got %s from %s", page, holders, got, entry)
}
