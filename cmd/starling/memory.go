package main

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// ownMemory is the memory that a sidecar needs without calls, for some hundred members.
	ownMemory = 24 << 20
	// leastBudget is the minimum budget: enough for one payload of the largest size and its response.
	leastBudget = 3 * protocol.MaxPayload
	// memoryEvery is the interval at which the memory limit is read again.
	memoryEvery = 5 * time.Second
)

// processLimit returns the function that reads the memory limit of the process. It reads GOMEMLIMIT only once, because the runtime
// returns the limit that was set last.
var processLimit = sync.OnceValue(func() func() int64 { return memory.Limit(os.DirFS("/"), debug.SetMemoryLimit(-1)) })

// memoryUse keeps the Go runtime and the budget of a node within a limit.
type memoryUse struct {
	read   func() int64
	limit  int64          // in bytes; 0 means none
	budget *memory.Budget // for applications and other nodes; nil if there was no limit at the start
}

// useMemory limits the memory of the process to what read returns.
func useMemory(read func() int64) *memoryUse {
	m := &memoryUse{read: read, limit: read()}
	if m.limit > 0 {
		m.budget = memory.New(0)
		m.apply()
	}
	return m
}

// apply gives nine tenths of the limit to the Go runtime. The rest is for memory that the runtime does not count, such as the binary
// itself, and probes that run in the same container.
func (m *memoryUse) apply() {
	usable := m.limit - m.limit/10
	debug.SetMemoryLimit(cmp.Or(usable, math.MaxInt64))
	if m.budget != nil && usable > 0 { // without a limit, the budget keeps its size
		m.budget.SetMax(max(usable-ownMemory, leastBudget))
	}
}

// follow applies changes of the limit until ctx ends.
func (m *memoryUse) follow(ctx context.Context, log *slog.Logger) {
	tick := time.Tick(memoryEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		if limit := m.read(); limit != m.limit {
			m.limit = limit
			m.apply()
			log.Info("the memory limit has changed; the limits of caches and replicated state change at the next start", "bytes", limit, "budget", m.budget.Max())
		}
	}
}
