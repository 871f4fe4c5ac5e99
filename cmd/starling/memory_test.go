package main

import (
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheMemoryLimitStaysTheSameWhenTheNodeStartsAgain(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	first, second := useMemory(processLimit()).budget.Max(), useMemory(processLimit()).budget.Max()
	if first == 0 || first != second {
		t.Errorf("the budget is %d bytes, and %d bytes after another start", first, second)
	}
}

func TestTheRuntimeAndTheBudgetFollowTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	synctest.Test(t, func(t *testing.T) {
		const mib = 1 << 20
		var limit atomic.Int64
		limit.Store(1000 * mib)
		m := useMemory(limit.Load)
		user := m.budget.User(1)
		go m.follow(t.Context(), slog.New(slog.DiscardHandler))
		for _, size := range []int64{500 * mib, 2000 * mib} {
			limit.Store(size)
			time.Sleep(memoryEvery)
			synctest.Wait()
			if got, want := debug.SetMemoryLimit(-1), size/10*9; got != want || user.Max() != want-ownMemory || user.Fits(300*mib) != (size > 1000*mib) {
				t.Errorf("with a limit of %d bytes, the runtime has %d and the budget %d", size, got, user.Max())
			}
		}
	})
}
