// Package memory finds the memory limit of the process and limits what the process holds for applications and other nodes: requests,
// replies, queues and sessions. The package counts bytes. It does not allocate or free them.
package memory

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
)

// Budget counts the bytes that a process holds for others. Its methods are safe for concurrent use. A nil Budget has no limit.
type Budget struct {
	max  atomic.Int64 // not used in a part
	used atomic.Int64
	of   *Budget // nil, or the budget that this one is a part of

	mu    sync.Mutex // guards users
	users map[uint32]*Budget
}

// New returns a budget of maxBytes.
func New(maxBytes int64) *Budget {
	b := new(Budget)
	b.SetMax(maxBytes)
	return b
}

// SetMax changes the size of a budget that New returned. Bytes that are in use stay counted.
func (b *Budget) SetMax(maxBytes int64) { b.max.Store(maxBytes) }

// User returns the part of the budget that a user of this machine uses. What it takes counts in b, too. As long as a user holds little, it
// can use the reserve for small requests and results. Therefore it can work even when another user has used up the budget.
func (b *Budget) User(uid uint32) *Budget {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.users[uid] == nil {
		maps.DeleteFunc(b.users, func(_ uint32, u *Budget) bool { return u.used.Load() == 0 && len(b.users) >= usersMax })
		if b.users == nil {
			b.users = map[uint32]*Budget{}
		}
		b.users[uid] = &Budget{of: b}
	}
	return b.users[uid]
}

// usersMax is the number of users above which those that hold nothing are forgotten.
const usersMax = 64

// Begin takes n bytes for a new request. It returns false, and takes nothing, if more than half of the budget would then be in use. The
// other half is for the results of requests that have started. A request always fits into an empty budget.
func (b *Budget) Begin(n int) bool { return b == nil || b.take(n, b.limit(n, b.Max()/2)) }

// Fits reports whether Begin would take n bytes now.
func (b *Budget) Fits(n int) bool {
	return b == nil || b.total().used.Load()+int64(n) <= b.limit(n, b.Max()/2)
}

// Take takes n bytes for work that has started. It returns false, and takes nothing, if the budget would be exceeded.
func (b *Budget) Take(n int) bool { return b == nil || b.take(n, b.limit(n, b.Max())) }

// small is the size up to which requests and results can use a reserve of an eighth of the budget. Therefore they succeed even when
// large ones have used up the budget.
const small = 4 << 10

// limit returns how many bytes may be in use after n more were taken.
func (b *Budget) limit(n int, large int64) int64 {
	reserve := b.Max() / 8
	switch {
	case b.of != nil && b.used.Load()+int64(n) <= reserve:
		return b.Max() + reserve
	case n > small:
		return large
	case b.of != nil: // the rest of the reserve is for users that hold less
		return b.Max() + reserve/2
	default:
		return b.Max() + reserve
	}
}

func (b *Budget) total() *Budget {
	if b.of != nil {
		return b.of
	}
	return b
}

func (b *Budget) take(n int, limit int64) bool {
	total := b.total()
	if after := total.used.Add(int64(n)); after > limit && after != int64(n) {
		total.used.Add(-int64(n))
		return false
	}
	if b.of != nil {
		b.used.Add(int64(n))
	}
	return true
}

// Add counts n bytes that are in use already. It does not check the limit.
func (b *Budget) Add(n int) {
	if b == nil {
		return
	}
	b.used.Add(int64(n))
	if b.of != nil {
		b.of.used.Add(int64(n))
	}
}

// Give releases n bytes.
func (b *Budget) Give(n int) { b.Add(-n) }

// Used returns the number of bytes in use.
func (b *Budget) Used() int64 {
	if b == nil {
		return 0
	}
	return b.used.Load()
}

// Max returns the size of the budget. 0 means no limit.
func (b *Budget) Max() int64 {
	if b == nil {
		return 0
	}
	return b.total().max.Load()
}

// String describes the budget for the error of a request that does not fit.
func (b *Budget) String() string {
	const mib = 1 << 20
	return fmt.Sprintf("%d of %d MiB for requests and replies are in use; retry later, send less at once, or raise the memory limit of the sidecar (GOMEMLIMIT)",
		b.total().Used()/mib, b.Max()/mib)
}
