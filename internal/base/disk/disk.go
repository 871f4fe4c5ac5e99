// Package disk keeps a node running while a file does not respond, as on a network volume whose server is away. A
// system call cannot be canceled, so the package only notices slow ones, and lets others go on without them.
package disk

import (
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"
)

// SlowAfter is the time from which an access to a file counts as slow.
const SlowAfter = 3 * time.Second

// FailAfter is the time after which a caller without a timeout of its own reports a slow file as a failure.
const FailAfter = 3 * SlowAfter

// slow has the accesses of the whole process that are slow now, as pointers to their paths. Each one blocks a
// goroutine, which limits their number.
var slow sync.Map

// Watch notes an access to a file until end is called.
func Watch(path string) (end func()) {
	noted := make(chan struct{})
	timer := time.AfterFunc(SlowAfter, func() {
		slow.Store(&path, nil)
		close(noted)
	})
	return func() {
		if !timer.Stop() {
			<-noted
			slow.Delete(&path)
		}
	}
}

// Slow returns the sorted paths of the files whose access has not ended within SlowAfter.
func Slow() (paths []string) {
	for key := range slow.Range {
		if path, ok := key.(*string); ok {
			paths = append(paths, *path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// Stat is os.Stat with Watch.
func Stat(path string) (fs.FileInfo, error) {
	defer Watch(path)()
	return os.Stat(path)
}

// IsUnchanged reports whether two results of Stat describe the same version of a file. nil stands for a missing file.
func IsUnchanged(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// rereadWait is how long a reader waits for new content before it goes on with the old one.
const rereadWait = 500 * time.Millisecond

// Reread has content that comes from files, and that is read again while connections wait for it. Its zero value has
// the zero value of T. It is safe for concurrent use.
type Reread[T any] struct {
	mu      sync.Mutex // guards the rest
	content T
	began   time.Time     // of the last read
	reading chan struct{} // closed when that has ended; nil afterwards
}

// Set replaces the content with some that was just read.
func (r *Reread[T]) Set(content T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.content, r.began = content, time.Now()
}

// Get returns the content. If that is older than validFor, it calls read first, but waits for it only for a moment.
// Only one read runs at a time.
func (r *Reread[T]) Get(validFor time.Duration, read func(last T) T) T {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reading == nil && time.Since(r.began) >= validFor {
		r.began, r.reading = time.Now(), make(chan struct{})
		go r.replace(read, r.content)
	}
	if reading, left := r.reading, rereadWait-time.Since(r.began); reading != nil && left > 0 {
		r.mu.Unlock()
		select {
		case <-reading:
		case <-time.After(left):
		}
		r.mu.Lock()
	}
	return r.content
}

func (r *Reread[T]) replace(read func(last T) T, last T) {
	content := read(last)
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.reading)
	r.content, r.reading = content, nil
}
