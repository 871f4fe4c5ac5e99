package memory

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// ArrivalsMax is the limit of Arrivals if the process has no memory limit.
	ArrivalsMax = 192 << 20
	// mediumArrival is the size up to which messages can use a reserve of a quarter of the limit.
	mediumArrival = 256 << 10
	// oldestArrival is what the connection with the oldest part may hold whatever the limits are: a frame of the largest
	// size. Otherwise incomplete messages would wait for their own memory, or for each other's.
	oldestArrival = 8 << 20
	// arrivalTime is how long a message may take to arrive while others wait for its memory.
	arrivalTime = 10 * time.Second
)

// Arrivals limits the memory of messages that have begun to arrive and are not complete, over all connections. Further messages wait, so
// that their senders are slowed down, and nothing is rejected. A sender that stops in the middle of a message is disconnected when others
// have waited for its memory.
type Arrivals struct {
	budget *Budget
	max    int

	mu    sync.Mutex // guards the rest
	used  int
	by    map[string]int // the used bytes by their sender
	open  []*Arrival     // oldest first
	freed chan struct{}  // closed when memory was released
}

// Sender is the origin of a message that arrives in parts. The zero Sender is a local application.
type Sender struct {
	// Host can use half of the memory.
	Host string
	// Link identifies the connection, and is not 0.
	Link uint64
}

// Arrival is a message that is arriving.
type Arrival struct {
	of    *Arrivals
	by    Sender
	size  int
	since time.Time
	stop  func()

	complete bool // guarded by Arrivals.mu
}

// NewArrivals returns Arrivals that can use a quarter of the budget.
func NewArrivals(b *Budget) *Arrivals {
	a := &Arrivals{budget: b, max: ArrivalsMax, by: map[string]int{}, freed: make(chan struct{})}
	if b.Max() > 0 {
		a.max = min(a.max, int(b.Max()/4))
	}
	return a
}

// Begin waits until there is memory for a message that needs size bytes. stop ends its connection or request.
// Begin and End call it while they hold a lock, so it must not wait or call them.
func (a *Arrivals) Begin(ctx context.Context, sender Sender, size int, stop func()) (*Arrival, error) {
	var look <-chan time.Time
	for {
		m, freed := a.begin(sender, size, stop)
		if m != nil {
			return m, nil
		}
		if look == nil {
			look = time.Tick(arrivalTime / 10)
		}
		select {
		case <-freed:
		case <-look:
			a.stopSlow()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (a *Arrivals) begin(sender Sender, size int, stop func()) (*Arrival, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	limit := a.max
	if size <= mediumArrival {
		limit += a.max / 4
	}
	share := limit
	if sender.Host != "" {
		share /= 2
	}
	own := a.by[sender.Host]
	isFull := a.used > 0 && a.used+size > limit || own > 0 && own+size > share
	if isFull && !a.continuesOldest(sender, size) {
		return nil, a.freed
	}
	m := &Arrival{of: a, by: sender, size: size, since: time.Now(), stop: stop}
	a.used += size
	a.by[sender.Host] += size
	a.budget.Add(size)
	a.open = append(a.open, m)
	return m, nil
}

// continuesOldest reports whether a part may exceed the limits, so that one message always makes progress.
func (a *Arrivals) continuesOldest(sender Sender, size int) bool {
	if sender.Link == 0 || a.open[0].by != sender {
		return false
	}
	for _, m := range a.open {
		if m.by == sender {
			size += m.size
		}
	}
	return size <= oldestArrival
}

// Complete is called when the message has arrived. Its connection is not ended any more, but the memory stays in use until End.
func (m *Arrival) Complete() {
	m.of.mu.Lock()
	defer m.of.mu.Unlock()
	m.complete = true
}

// End releases the memory of the message. Further calls have no effect.
func (m *Arrival) End() {
	a := m.of
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.open, m); i >= 0 {
		a.open = slices.Delete(a.open, i, i+1)
		a.release(m)
	}
}

func (a *Arrivals) release(m *Arrival) {
	a.used -= m.size
	a.by[m.by.Host] -= m.size
	if a.by[m.by.Host] == 0 {
		delete(a.by, m.by.Host)
	}
	a.budget.Give(m.size)
	close(a.freed)
	a.freed = make(chan struct{})
}

// stopSlow ends the messages that have had enough time.
func (a *Arrivals) stopSlow() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open = slices.DeleteFunc(a.open, func(m *Arrival) bool {
		slow := !m.complete && time.Since(m.since) >= arrivalTime
		if slow {
			m.stop()
			a.release(m)
		}
		return slow
	})
}
