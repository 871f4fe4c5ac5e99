package flow

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Load watches the backlog of one queue of an application. Above a mark, it holds back the sources that fill the queue, and lets them
// send half of what the application processes. Below half of the mark, it releases them. It also releases them if the application hangs.
type Load struct {
	// Mark is the backlog in bytes above which sources are held back.
	Mark int

	congested bool
	fed       map[Source]int // recent bytes of the sources that are not held back
	held      []Source
	processed int // bytes since the last tick
	progress  int // bytes since idle was reset
	idle      int // ticks without enough progress
	ticks     int

	hangs   bool
	penalty int // ticks until an application that hangs again can slow down its senders
	rest    int // what is left of the penalty
}

// Source is a node that sends to a topic or a method. An empty address stands for all messages of the node.
type Source struct {
	Node    peer.ID
	Address string
}

// Notice is a message for a source: it may send Allow more bytes, or any number if Release is set.
type Notice struct {
	Source
	Allow   int
	Release bool
}

const (
	// TickEvery is the time between two calls of Load.Tick.
	TickEvery = Patience / patienceTicks
	// The patience is counted in ticks, so that it does not pass while the sidecar itself stands still.
	patienceTicks = 5
	// progressMin is the number of bytes that an application must process within Patience. A slower one counts as one that hangs.
	progressMin = 32 << 10
	// penaltyMax limits the penalty, in ticks.
	penaltyMax = 60 * patienceTicks

	// busyAddress and busyNode are the bytes within Patience from which a source is held back. So quiet topics are not.
	busyAddress, busyNode = 16 << 10, 256 << 10
	// addressesMax limits the addresses that are counted, and heldMax those that are held back. Beyond that, only whole nodes are.
	addressesMax, heldMax = 1024, 64
)

// Congested reports whether the backlog has exceeded the mark and has not fallen below half of it. Tick must be called while it is true.
func (l *Load) Congested() bool { return l.congested }

// Hangs reports whether the application is congested and too slow to be waited for.
func (l *Load) Hangs() bool { return l.hangs }

// Add handles a message that has arrived for the application. The backlog includes it.
func (l *Load) Add(from Source, bytes, backlog int) []Notice {
	if !l.congested && backlog > l.Mark {
		l.congested, l.fed = true, map[Source]int{}
	}
	node := Source{Node: from.Node}
	if !l.congested || l.hangs || slices.Contains(l.held, from) || slices.Contains(l.held, node) {
		return nil
	}
	if l.fed[from]+bytes < busyAddress || len(l.held) >= heldMax {
		if len(l.fed) < addressesMax {
			l.fed[from] += bytes
		}
		if l.fed[node] += bytes; l.fed[node] < busyNode {
			return nil
		}
		from = node
	}
	l.held = append(l.held, from)
	return []Notice{{Source: from}}
}

// Processed handles bytes that have left the backlog.
func (l *Load) Processed(bytes, backlog int) []Notice {
	if !l.congested {
		return nil
	}
	if backlog < l.Mark/2 {
		notices := l.Release()
		*l = Load{Mark: l.Mark}
		return notices
	}
	l.processed += bytes
	if l.progress += bytes; l.progress >= progressMin {
		l.hangs = l.hangs && (l.idle >= patienceTicks || l.rest > 0)
		l.progress, l.idle = 0, 0
	}
	return nil
}

// Tick renews the holds, or ends them if the application hangs.
func (l *Load) Tick() []Notice {
	processed := l.processed
	l.processed, l.rest = 0, max(0, l.rest-1)
	if l.ticks++; l.ticks%patienceTicks == 0 {
		clear(l.fed)
	}
	if l.idle++; l.idle >= patienceTicks && !l.hangs {
		l.hangs, l.rest, l.penalty = true, l.penalty, min(2*l.penalty+patienceTicks, penaltyMax)
		return l.Release()
	}
	notices := make([]Notice, len(l.held))
	for i, source := range l.held {
		notices[i] = Notice{Source: source, Allow: processed / 2 / len(l.held)}
	}
	return notices
}

// Release ends all holds.
func (l *Load) Release() []Notice {
	notices := make([]Notice, len(l.held))
	for i, source := range l.held {
		notices[i] = Notice{Source: source, Release: true}
	}
	l.held = nil
	return notices
}
