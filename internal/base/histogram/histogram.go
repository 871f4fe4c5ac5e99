// Package histogram counts durations in buckets, for the histograms of Prometheus.
package histogram

import (
	"slices"
	"time"
)

// bounds are the upper bounds of the buckets in seconds. A call in a data center takes about a millisecond.
var bounds = [...]float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}

// Histogram counts durations. The zero value is empty.
type Histogram struct {
	counts [len(bounds) + 1]uint64 // the last one counts what is above all bounds
	sum    float64                 // in nanoseconds; a Duration would overflow within months on a busy node
}

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) { h.add(d, 1) }

func (h *Histogram) add(d time.Duration, n int) {
	i, _ := slices.BinarySearch(bounds[:], d.Seconds())
	h.counts[i] += uint64(n)
	h.sum += float64(d) * float64(n)
}

// Read returns the number and sum of all durations, and for each upper bound the number of durations up to it. The sum and the bounds
// are in seconds.
func (h *Histogram) Read() (count uint64, sum float64, upTo map[float64]uint64) {
	upTo = map[float64]uint64{}
	for i, bound := range bounds {
		count += h.counts[i]
		upTo[bound] = count
	}
	return count + h.counts[len(bounds)], h.sum / float64(time.Second), upTo
}

// methodsMax limits the methods of a Table, because their names come from applications.
const methodsMax = 100

// Other replaces the names of further methods.
const Other = "other"

// Series identifies a histogram of a Table.
type Series struct{ Method, Result string }

// Table has a histogram for each method and result. Methods must be called by one goroutine at a time.
type Table struct {
	methods map[string]string // the name to use for each method
	series  map[Series]*Histogram

	// The results of a call are mostly of one series.
	last   *Histogram
	lastOf Series
}

// Observe counts a duration.
func (t *Table) Observe(method, result string, d time.Duration) { t.ObserveMany(method, result, d, 1) }

// ObserveMany counts a duration n times.
func (t *Table) ObserveMany(method, result string, d time.Duration, n int) {
	if of := (Series{method, result}); t.last == nil || of != t.lastOf {
		t.last, t.lastOf = t.find(method, result), of
	}
	t.last.add(d, n)
}

func (t *Table) find(method, result string) *Histogram {
	if t.series == nil {
		t.methods, t.series = map[string]string{}, map[Series]*Histogram{}
	}
	name := t.methods[method]
	if name == "" {
		if name = Other; len(t.methods) < methodsMax {
			name = method
			t.methods[method] = name
		}
	}
	h := t.series[Series{name, result}]
	if h == nil {
		h = &Histogram{}
		t.series[Series{name, result}] = h
	}
	return h
}

// Read returns a copy of all histograms.
func (t *Table) Read() map[Series]Histogram {
	all := make(map[Series]Histogram, len(t.series))
	for series, h := range t.series { // any order: the result is a map
		all[series] = *h
	}
	return all
}
