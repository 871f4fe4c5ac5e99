package overload

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

const (
	// BudgetSize is the number of attempts that a full budget pays for at once.
	BudgetSize = 10
	// refillEvery is long, because all nodes of an overloaded cluster spend what they get.
	refillEvery = StrainPause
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

// Earn is called when an attempt has ended quickly, which shows that there is CPU time for two more.
func (b *Budget) Earn() { b.emptyAt = b.emptyAt.Add(-2 * refillEvery) }
