package outages

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	importPurges = 3000
	// A cache hangs for hangMin. During an import, it hangs until that has ended, but at most for hangMax. Otherwise a
	// system that waits for it in each purge would need hours.
	hangMin = 12 * time.Second
	hangMax = 40 * time.Second
)

// Imports lists the operations with thousands of purges. They need all CPU time and would outweigh the other operations
// in each sum, so they have shops and a table of their own.
var Imports = []Operation{
	{"import-serial", "3,000 purges one by one: first with healthy caches, then while one hangs", importSerially},
	{"import-burst", "3,000 purges at once while a cache hangs", importAtOnce},
}

// IsImport reports whether the operation is one of Imports.
func (o Operation) IsImport() bool {
	return slices.ContainsFunc(Imports, func(other Operation) bool { return other.Name == o.Name })
}

func importSerially(v victims) {
	v.Turn.Lock()
	defer v.Turn.Unlock()
	oneByOne := func(purge func()) { purge() }
	v.row.HealthySeconds = timed(func() { v.importPages("healthy", oneByOne) })
	v.whileCacheHangs(func() { v.importPages("serial", oneByOne) })
}

func importAtOnce(v victims) {
	v.Turn.Lock()
	defer v.Turn.Unlock()
	v.whileCacheHangs(func() {
		var purges sync.WaitGroup
		v.importPages("burst", purges.Go)
		purges.Wait()
	})
}

// importPages changes pages, and lets send run the purge of each. All go to one entry point while that is healthy.
func (v victims) importPages(folder string, send func(purge func())) {
	for i := 0; i < importPurges && v.ctx.Err() == nil; i++ {
		send(func() { v.change(fmt.Sprintf("/%s/%d", folder, i), slices.Index(v.entries, v.entry)) })
	}
}

func (v victims) whileCacheHangs(work func()) {
	working, done := context.WithCancel(v.ctx)
	defer done()
	var importer sync.WaitGroup
	v.cache.hang(func() {
		importer.Go(func() {
			v.row.ImportSeconds = timed(work)
			done()
		})
		v.sleep(hangMin)
		sleep(working, hangMax-hangMin)
	})
	importer.Wait()
}

func timed(work func()) (seconds float64) {
	began := time.Now()
	work()
	return time.Since(began).Seconds()
}
