//go:build linux || darwin

package atomicfile

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestALockIsAwaitedButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		for heldFor, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: lockWait} {
			began := time.Now()
			time.AfterFunc(heldFor, LockDir(dir))
			LockDir(dir)()
			if waited := time.Since(began); waited < want || waited > want+lockEvery {
				t.Errorf("waited %v for a lock that was held for %v, want %v", waited, heldFor, want)
			}
			time.Sleep(heldFor)
			synctest.Wait()
		}
	})
}
