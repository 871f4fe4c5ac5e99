package overload

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

const (
	// BudgetSize is the number of attempts that a full budget pays for at once.
	BudgetSize = 10
	// refillEvery lets an empty budget fill in the time in which the signs of an overload expire.
	refillEvery = slowWithin / BudgetSize
)

// Budget limits work that lateness causes, which would otherwise make the next response late too. It is a token bucket.
// The zero value is full.
type Budget struct{ emptyAt time.Time }

// Spend pays for one attempt, and reports whether it could.
func (b *Budget) Spend(now time.Time) bool {
	b.emptyAt = deadline.Later(b.emptyAt, now.Add(-BudgetSize*refillEvery))
	if b.RefillAt().After(now) {
		return false
	}
	b.emptyAt = b.RefillAt()
	return true
}

// RefillAt returns when to try again after Spend has failed.
func (b *Budget) RefillAt() time.Time { return b.emptyAt.Add(refillEvery) }
