package flow

import "time"

// Linger decides when small messages wait for further ones, so that they travel together. Single messages and short
// bursts of a quiet node never wait. Nor do senders that need a response before their next message, except for one
// attempt now and then. The zero value is ready for use.
type Linger struct {
	extra      time.Duration // in addition to LingerMin
	succession int           // recent messages, at most lingerAfter; it is lower during a rest
	rest       int           // the messages of the last rest; 0 if waiting has paid since
	addedAt    time.Time
	sentAt     time.Time
	due        time.Time
}

const (
	// LingerMin is the time between two sends while messages wait. It grows up to LingerMax while the node lacks CPU
	// time, because fewer and larger sends need less of it.
	LingerMin, LingerMax = 2 * time.Millisecond, 16 * time.Millisecond
	// lingerAfter is the number of messages in succession that are sent at once.
	lingerAfter = 16
	// successionGap is the time without a message that ends a succession.
	successionGap = 50 * time.Millisecond
	// restMax limits the messages that are sent at once after waiting has not paid. Their number doubles each time.
	restMax = 256
	// manyMessages is the number of messages for which waiting has paid in any case.
	manyMessages = 32
	// lateFrom is the delay of a timer that shows a lack of CPU time. Timers have a precision of a millisecond.
	lateFrom = 2 * time.Millisecond
)

// Add notes a message, and reports whether it waits. If so, the caller sends it at Due or earlier, and then calls Sent.
func (l *Linger) Add(now time.Time) (waits bool) {
	if now.Sub(l.addedAt) > successionGap {
		l.succession, l.rest = 0, 0
	}
	l.addedAt = now
	due := l.sentAt.Add(LingerMin + l.extra)
	switch {
	case !l.due.IsZero():
		return true
	case l.succession >= lingerAfter && now.Before(due):
		l.due = due
		return true
	default:
		l.succession, l.sentAt = min(l.succession+1, lingerAfter), now
		return false
	}
}

// Due returns when the waiting messages must be sent. It is zero if none waits.
func (l *Linger) Due() time.Time { return l.due }

// Sent notes that the waiting messages were sent.
func (l *Linger) Sent(now time.Time, messages int) {
	late := now.Sub(l.due)
	// Senders that wait for a response fall silent, while others go on until the end.
	fellSilent := messages < manyMessages && l.due.Sub(l.addedAt) > (LingerMin+l.extra)/2
	switch {
	case l.due.IsZero() || late < 0:
	case messages <= 1 || fellSilent:
		l.rest = min(2*l.rest+1, restMax)
		l.succession, l.extra = lingerAfter-l.rest, l.extra/2
	case late >= lateFrom:
		l.rest, l.extra = 0, min(l.extra+late, LingerMax-LingerMin)
	default:
		l.rest, l.extra = 0, l.extra-l.extra/64
	}
	l.sentAt, l.due = now, time.Time{}
}
