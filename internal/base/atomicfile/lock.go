package atomicfile

import (
	"os"
	"time"
)

const (
	// lockWait limits the wait for another process, which can be suspended while it has the lock.
	lockWait = 2 * time.Second
	// lockEvery is the time between two attempts.
	lockEvery = 5 * time.Millisecond
)

// LockDir lets processes take turns that read a file in a directory and then change it. The lock is only advice: after
// two seconds, or if the directory or its file system has none, LockDir returns without it.
func LockDir(path string) (unlock func()) {
	dir, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	for end := time.Now().Add(lockWait); isLockedElsewhere(dir) && time.Now().Before(end); {
		<-time.After(lockEvery)
	}
	return func() { _ = dir.Close() } // nothing was written
}
