package flow

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Load watches the backlog of one queue of an application. The backlog is divided into accounts, usually one for each topic.
// If an account has too much, the Load holds back the sources that fill it, and lets them send half of what the application
// processes there. It releases them when the backlog has shrunk, or if the account hangs.
type Load struct {
	// Limit is the size of the queue in bytes. The queue must be able to take three times as much from sources that are
	// waited for, because messages are on their way when a hold begins.
	Limit int
	// IsBlocked means that a message of the application waits for its receivers. Its handlers may wait for that message.
	IsBlocked bool
	// IsMemoryShort reports whether the queues of all applications together have too much. It can be nil.
	IsMemoryShort func() bool
	// MarkMax returns a further limit for the backlog above which sources are held back. It can be nil.
	MarkMax func() int

	// all is the sum of the accounts that are waited for. It holds back whole nodes while the Load is crowded.
	all       Account
	accounts  int        // those of them that have a backlog
	congested []*Account // the oldest first
	sources   int        // that the congested accounts hold back
	ticks     int
}

// Account is the backlog of one topic, or of all topics or methods of an application that does not keep them apart.
type Account struct {
	// ProgressMin is the number of bytes that must be processed within Patience. With less, the account hangs.
	ProgressMin int
	// Patience replaces the constant for this account, if it is longer.
	Patience time.Duration

	backlog   int
	skips     bool
	congested bool
	recent    map[Source]int // bytes of the sources that are not held back
	held      []Source
	processed int // bytes since the last tick
	progress  int // bytes since idle was reset
	idle      int // ticks without enough progress

	hangs   bool
	penalty int // ticks until an account that hangs again can slow down its sources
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
	// Reserve is the number of further bytes that applications with a backlog may send until the next notice.
	Reserve int
	// HasRoom means that a message may pass instead of running into its timeout.
	HasRoom bool
	// Only limits the hold of a whole node to the topics or methods of the application. A Load leaves it empty.
	Only Filter
}

const (
	// MessageSize is what a message counts in addition to its payload, in bytes.
	MessageSize = 64
	// TickEvery is the time between two calls of Load.Tick.
	TickEvery = Patience / patienceTicks
	// The patience is counted in ticks, so that it does not pass while the sidecar itself stands still.
	patienceTicks = 5
	// blockedFactor multiplies the patience with an application that waits for its own receivers. It is not infinite,
	// because that would allow a deadlock of applications that wait for each other.
	blockedFactor = 10
	// penaltyMax limits the penalty and the patience, in ticks.
	penaltyMax = 60 * patienceTicks

	// markMax limits the backlog above which sources are held back, in bytes. If it is too small, a fast application runs
	// out of messages while its sources wait. If it is too large, the messages of a slow one are old.
	markMax = 1 << 20
	// quietBytes is the number of bytes within Patience below which a source is held back only at twice the mark.
	quietBytes = 16 << 10
	// recentMax limits the sources that are counted, and sourcesMax those that are held back. Beyond that, whole nodes are.
	recentMax, sourcesMax = 1024, 256
)

// Backlog returns the bytes that the application has not processed.
func (a *Account) Backlog() int { return a.backlog }

// IsWaitedFor reports whether the account slows down its sources. Otherwise its messages are dropped when the queue is full.
func (a *Account) IsWaitedFor() bool { return !a.skips && !a.hangs }

// Hangs reports whether the account would slow down its sources, if it made progress.
func (a *Account) Hangs() bool { return !a.skips && a.hangs }

// patience returns the ticks without progress that the account itself may have.
func (a *Account) patience() int { return max(patienceTicks, int(a.Patience/TickEvery)) }

// Congested reports whether an account has too much backlog. Tick must be called while it is true.
func (l *Load) Congested() bool { return len(l.congested) > 0 }

// Backlog returns the sum of the accounts that are waited for.
func (l *Load) Backlog() int { return l.all.backlog }

func (l *Load) mark() int {
	if l.MarkMax != nil {
		return min(markMax, l.Limit/4, max(l.MarkMax(), MessageSize))
	}
	return min(markMax, l.Limit/4)
}

// share returns the backlog above which an account is congested. All shares together are at most half of the queue.
func (l *Load) share() int {
	if l.lacksMemory() {
		return l.mark() / max(l.accounts, 1)
	}
	return min(l.mark(), l.Limit/2/max(l.accounts, 1))
}

// isCrowded reports whether holds of single sources are not enough. Even the first messages of many topics, which no
// such hold prevents, can fill the queue.
func (l *Load) isCrowded() bool {
	return l.sources >= sourcesMax || l.all.backlog >= 2*l.Limit || l.lacksMemory()
}

func (l *Load) lacksMemory() bool { return l.IsMemoryShort != nil && l.IsMemoryShort() }

func (l *Load) hasRoom() bool { return l.all.backlog < l.Limit && !l.lacksMemory() }

// count adds an account to the sums, or with a negative sign removes it.
func (l *Load) count(a *Account, sign int) {
	if a.IsWaitedFor() && a.backlog > 0 {
		l.all.backlog += sign * a.backlog
		l.accounts += sign
	}
}

// Add handles a message that has arrived for the application.
func (l *Load) Add(a *Account, from Source, bytes int) []Notice {
	l.count(a, -1)
	a.backlog += bytes
	l.count(a, 1)
	if !a.congested && !a.skips && l.all.backlog > l.mark() && a.backlog > l.share() {
		a.congested, a.recent, l.congested = true, map[Source]int{}, append(l.congested, a)
		a.processed = 0
	}
	node := Source{Node: from.Node}
	if !a.congested || a.hangs || slices.Contains(l.all.held, node) {
		return nil
	}
	// The hold of a source lets a whole message pass for any allowance, and many sources can use that at the same time.
	if slices.Contains(a.held, from) && !l.isCrowded() {
		return nil
	}
	if a.recent[from]+bytes < quietBytes && l.all.backlog < 2*l.mark() && len(a.recent) < recentMax {
		a.recent[from] += bytes
		return nil
	}
	if !l.isCrowded() {
		a.held = append(a.held, from)
		l.sources++
	} else {
		from, l.all.held = node, append(l.all.held, node)
	}
	return []Notice{{Source: from, HasRoom: l.hasRoom()}}
}

// HoldIfShort holds back a node that has filled another queue, if the memory of all queues is short. Otherwise each
// node could send a burst to each application in turn.
func (l *Load) HoldIfShort(id peer.ID) []Notice {
	node := Source{Node: id}
	if !l.Congested() || l.all.backlog < l.mark() || slices.Contains(l.all.held, node) || !l.lacksMemory() {
		return nil
	}
	l.all.held = append(l.all.held, node)
	return []Notice{{Source: node}}
}

// Processed handles bytes that the application has processed. Without ProgressMin, 0 bytes are progress too.
func (l *Load) Processed(a *Account, bytes int) []Notice {
	l.count(a, -1)
	a.processed, a.progress = a.processed+bytes, a.progress+bytes
	if a.progress >= a.ProgressMin {
		a.hangs = a.hangs && (a.idle >= a.patience() || a.rest > 0) // it must work twice in a row
		a.progress, a.idle, l.all.idle = 0, 0, 0
	}
	if a.IsWaitedFor() && len(l.all.held) > 0 {
		l.all.processed += bytes
	}
	l.count(a, 1)
	return l.Remove(a, bytes)
}

// Remove handles bytes that have left the backlog, whether or not the application has processed them.
func (l *Load) Remove(a *Account, bytes int) (notices []Notice) {
	l.count(a, -1)
	a.backlog -= bytes
	l.count(a, 1)
	// A release allows a burst, so it needs room in the whole queue.
	if a.congested && a.backlog < l.share()/2 && (l.all.backlog < l.Limit || a.hangs) {
		return l.relieve(a)
	}
	return nil
}

// SetSkips sets whether an account never slows down its sources. An account that is no longer used must skip.
func (l *Load) SetSkips(a *Account, skips bool) []Notice {
	l.count(a, -1)
	a.skips = skips
	l.count(a, 1)
	if a.congested && skips {
		return l.relieve(a)
	}
	return nil
}

// relieve ends the congestion of an account.
func (l *Load) relieve(a *Account) []Notice {
	l.sources -= len(a.held)
	notices := a.release()
	l.count(a, -1)
	*a = Account{ProgressMin: a.ProgressMin, Patience: a.Patience, backlog: a.backlog, skips: a.skips}
	l.count(a, 1)
	l.congested = slices.DeleteFunc(l.congested, func(other *Account) bool { return other == a })
	if len(l.congested) == 0 {
		notices = append(notices, l.all.release()...)
		l.all.idle = 0
	}
	return notices
}

func (a *Account) release() []Notice {
	notices := make([]Notice, len(a.held))
	for i, source := range a.held {
		notices[i] = Notice{Source: source, Release: true}
	}
	a.held = nil
	return notices
}

// Tick renews the holds, and ends those of the accounts that hang.
func (l *Load) Tick() (notices []Notice) {
	l.ticks++
	l.all.idle++
	patience, working := patienceTicks, 0
	if l.IsBlocked {
		patience *= blockedFactor
	}
	for _, a := range l.congested {
		if !a.hangs {
			working++
		}
	}
	for _, a := range slices.Clone(l.congested) {
		a.idle, a.rest = a.idle+1, max(0, a.rest-1)
		if l.ticks%patienceTicks == 0 {
			clear(a.recent)
		}
		// The accounts may share one thread. So while the application works, each one has time for a turn of the others.
		isLate := l.all.idle >= patience || a.idle >= min(patience*working, penaltyMax)
		if !a.hangs && isLate && (a.Patience == 0 || a.idle >= a.patience()) {
			l.count(a, -1)
			a.hangs, a.rest, a.penalty = true, a.penalty, min(2*a.penalty+patienceTicks, penaltyMax)
			l.sources -= len(a.held)
			notices = append(notices, a.release()...)
		}
		notices = append(notices, l.Remove(a, 0)...) // the backlog of the others may have shrunk
		notices = l.renew(notices, a, l.share())
	}
	if l.all.backlog < l.mark() || !l.isCrowded() {
		notices = append(notices, l.all.release()...)
	}
	return l.renew(notices, &l.all, 0)
}

// renew appends the notices for the sources that an account holds back.
func (l *Load) renew(notices []Notice, a *Account, share int) []Notice {
	allow, reserve := a.processed/2, 0
	if a.backlog == 0 { // it is only held back because of the others
		allow = share
	}
	// A handler that publishes can wait for its own queue, or for an application that waits for it. Such an application
	// makes no progress, so only then does it offer the rest of its room to applications that have a backlog.
	if a.processed == 0 && (l.IsBlocked || !l.lacksMemory()) {
		sources := l.sources + len(l.all.held)
		if a == &l.all { // each message of a node passes this hold, also if its source has another one
			sources = len(a.held)
		}
		reserve = max(2*l.Limit-l.all.backlog, 0) / 2 / max(sources, 1)
	}
	// The hold of a node includes topics without a backlog. The handlers for which this application waits may need them.
	if a == &l.all && l.IsBlocked {
		reserve = max(reserve, l.mark()/max(len(a.held), 1))
	}
	a.processed = 0
	for _, source := range a.held {
		notices = append(notices, Notice{
			Source: source, Allow: allow / len(a.held), Reserve: reserve, HasRoom: l.hasRoom(),
		})
	}
	return notices
}
