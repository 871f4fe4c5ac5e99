package outages

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// staleFrom is the age from which an old value counts as a stale read. Until then, its invalidation is on its way.
const staleFrom = 100 * time.Millisecond

// A Read is what a worker has returned for one key.
type Read struct {
	Version           int64
	IsLoad, HasFailed bool
}

// ReadFigures are the counts of one operation, or their sums. Less is better, except for Reads.
type ReadFigures struct {
	Reads        int     `json:"reads"`
	Stale        int     `json:"stale"`
	StaleSeconds float64 `json:"stale_seconds"` // the longest time from a write to a read that lacked it
	Loads        int     `json:"loads"`
	Failed       int     `json:"failed"`
}

// versions knows when each write was acknowledged, and counts the reads. Its methods are safe for concurrent use.
type versions struct {
	mu      sync.Mutex
	byKey   map[int]map[int64]time.Time
	figures ReadFigures
}

func newVersions() *versions { return &versions{byKey: map[int]map[int64]time.Time{}} }

func (v *versions) written(at time.Time, key int, version int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.byKey[key] == nil {
		v.byKey[key] = map[int64]time.Time{}
	}
	v.byKey[key][version] = at
}

// read counts a read of each key.
func (v *versions) read(began time.Time, reads []Read) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := &v.figures
	for key, r := range reads {
		f.Reads++
		if r.HasFailed {
			f.Failed++
			continue
		}
		if r.IsLoad {
			f.Loads++
		}
		var age time.Duration
		for version, at := range v.byKey[key] {
			if version > r.Version {
				age = max(age, began.Sub(at))
			}
		}
		if age > staleFrom {
			f.Stale++
		}
		f.StaleSeconds = max(f.StaleSeconds, age.Seconds())
	}
}

// finish returns the figures of an operation, and begins the next one.
func (v *versions) finish() ReadFigures {
	v.mu.Lock()
	defer v.mu.Unlock()
	figures := v.figures
	v.figures = ReadFigures{}
	return figures
}

// A WorkerRow has the result of one of WorkerOperations with one system and seed.
type WorkerRow struct {
	Operation string `json:"operation"`
	System    string `json:"system"`
	Seed      int    `json:"seed"`
	ReadFigures
}

// WorkerRows has the results of a run.
type WorkerRows []WorkerRow

// Table returns a table in Markdown, with the sums over the seeds, or nothing if there are no rows.
func (rows WorkerRows) Table() string {
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("| what happens | cache | longest stale read, seconds | stale reads | loads | failed reads |\n")
	b.WriteString("|---|---|---|---|---|---|\n")
	for _, o := range WorkerOperations {
		title := o.About
		for _, s := range WorkerSystems {
			f := rows.sum(o.Name, s.Name)
			fmt.Fprintf(&b, "| %s | %s | %.1f | %s of %s | %s | %s |\n", title, s.About, f.StaleSeconds,
				commas(f.Stale), commas(f.Reads), commas(f.Loads), commas(f.Failed))
			title = ""
		}
	}
	return b.String()
}

func (rows WorkerRows) sum(operation, system string) (sum ReadFigures) {
	for _, r := range rows {
		if r.Operation == operation && r.System == system {
			sum.Reads += r.Reads
			sum.Stale += r.Stale
			sum.StaleSeconds = max(sum.StaleSeconds, r.StaleSeconds)
			sum.Loads += r.Loads
			sum.Failed += r.Failed
		}
	}
	return sum
}
