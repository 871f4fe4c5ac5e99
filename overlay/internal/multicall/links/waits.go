package links

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/overload"
)

// Waits adapts the waits of one call to an overload. The zero value leaves them as they are.
type Waits struct {
	level overload.Level
	most  time.Duration
}

// Waits returns the waits of a call with this much time left. Half of that remains for another path.
func (t *Table) Waits(remaining time.Duration) Waits { return Waits{t.Level, remaining / 2} }

// Stretch returns how long to wait for a response instead of the usual time.
func (w Waits) Stretch(usual time.Duration) time.Duration {
	return max(usual, min(w.level.Timeout(usual), w.most))
}

// Delay returns how long a relay may stay quiet instead of the usual time. It keeps to that time if it is only a little
// late, because its parent would take it for silent.
func (w Waits) Delay(usual time.Duration) time.Duration {
	if w.level.SavesMessages() {
		return w.Stretch(usual)
	}
	return usual
}
