package flow

import (
	"testing"
	"time"
)

// sendEvery adds messages at a fixed interval. The timer is late by some time. It returns the number of sends.
func sendEvery(l *Linger, now *time.Time, messages int, every, late time.Duration) (sends int) {
	waiting := 0
	for range messages {
		*now = now.Add(every)
		if due := l.Due().Add(late); waiting > 0 && !now.Before(due) {
			l.Sent(due, waiting)
			sends, waiting = sends+1, 0
		}
		waits := l.Add(*now)
		if waits {
			waiting++
		} else {
			sends++
		}
	}
	return sends
}

func TestOnlyMessagesInQuickSuccessionWait(t *testing.T) {
	for name, c := range map[string]struct {
		messages    int
		every, late time.Duration
		least, most int // sends
	}{
		"a short burst":      {lingerAfter, 0, 0, lingerAfter, lingerAfter},
		"a slow stream":      {1000, 3 * time.Millisecond, 0, 1000, 1000},
		"a fast stream":      {10_000, 100 * time.Microsecond, 0, 500, 500 + lingerAfter},
		"a node without CPU": {10_000, 100 * time.Microsecond, 4 * time.Millisecond, 50, 60 + lingerAfter},
	} {
		var l Linger
		now := time.Unix(1, 0)
		if sends := sendEvery(&l, &now, c.messages, c.every, c.late); sends < c.least || sends > c.most {
			t.Errorf("%s: %d sends, want %d to %d", name, sends, c.least, c.most)
		}
		if !l.Due().IsZero() && l.Due().Sub(now) > LingerMax {
			t.Errorf("%s: a message waits for %v", name, l.Due().Sub(now))
		}
	}
}

func TestTheWaitShrinksWhenTheNodeHasTimeAgain(t *testing.T) {
	var l Linger
	now := time.Unix(1, 0)
	sendEvery(&l, &now, 10_000, 100*time.Microsecond, 4*time.Millisecond)
	l.Sent(now, 1)
	sendEvery(&l, &now, 30_000, 100*time.Microsecond, 0)
	if l.extra > LingerMin/10 {
		t.Errorf("messages wait %v longer", l.extra)
	}
}

// Each of several senders waits for the response to its last message.
func TestSendersThatNeedResponsesSeldomWait(t *testing.T) {
	const rounds, roundTrip = 2000, 200 * time.Microsecond
	for _, senders := range []int{1, 2, 8} {
		var l Linger
		now, waited := time.Unix(1, 0), 0
		for range rounds {
			waiting := 0
			for range senders {
				waits := l.Add(now)
				if waits {
					waiting++
				}
			}
			if waiting > 0 {
				now = l.Due()
				l.Sent(now, waiting)
				waited += waiting
			}
			now = now.Add(roundTrip)
		}
		if waited > senders*rounds/20 {
			t.Errorf("%d of %d messages of %d senders have waited", waited, senders*rounds, senders)
		}
	}
}

// burst adds messages until one waits, and returns the number of those before it.
func (l *Linger) burst(now time.Time) (atOnce int) {
	for atOnce <= 2*restMax && !l.Add(now) {
		atOnce++
	}
	return atOnce
}

// waitInVain lets single messages wait several times, and returns the time of the last send.
func (l *Linger) waitInVain(times int) time.Time {
	now := start
	for range times {
		l.burst(now)
		now = l.Due()
		l.Sent(now, 1)
	}
	return now
}

func TestTheRestDoublesEachTimeThatWaitingHasNotPaid(t *testing.T) {
	for times, rest := range map[int]int{1: 1, 2: 3, 3: 7, 12: restMax} {
		var l Linger
		want(t, "messages that are sent at once", l.burst(l.waitInVain(times)), rest)
	}
}

func TestAPauseBeginsANewSuccession(t *testing.T) {
	var l Linger
	now := l.waitInVain(3).Add(2 * successionGap)
	want(t, "messages that are sent at once", l.burst(now), lingerAfter)
	want(t, "the last rest", l.rest, 0)
}

func TestWaitingHasPaidForManyMessagesEvenIfTheirSenderFellSilent(t *testing.T) {
	for _, late := range []time.Duration{0, lateFrom} {
		var l Linger
		l.burst(l.waitInVain(3))
		now := l.Due().Add(late)
		l.Sent(now, manyMessages)

		want(t, "messages that are sent at once", l.burst(now), 0)
		want(t, "the next wait", l.Due().Sub(now), LingerMin+late)
		want(t, "the last rest", l.rest, 0)
	}
}

func TestAMessageThatHasWaitedAloneHalvesTheExtraWait(t *testing.T) {
	l := Linger{extra: 8 * time.Millisecond}
	for range lingerAfter {
		l.Add(start)
	}
	l.Add(start.Add(9 * time.Millisecond)) // so late that its sender does not seem silent
	l.Sent(l.Due(), 1)
	want(t, "the extra wait", l.extra, 4*time.Millisecond)
}

func TestAVeryLateTimerLeadsToTheLongestWait(t *testing.T) {
	var l Linger
	l.burst(start)
	now := l.Due().Add(2 * LingerMax)
	l.Sent(now, manyMessages)
	l.Add(now)
	want(t, "the wait", l.Due().Sub(now), LingerMax)
}

func TestASendBeforeTheTimerCausesNoRest(t *testing.T) {
	var l Linger
	l.burst(start)
	l.Sent(start, 1)
	l.Sent(start, 0) // no message waits
	want(t, "messages that are sent at once", l.burst(start), 0)
}

func TestAMessageDoesNotWaitIfTheLastSendIsLongEnoughAgo(t *testing.T) {
	var l Linger
	for range lingerAfter {
		l.Add(start)
	}
	want(t, "it waits", l.Add(start.Add(LingerMin)), false)
}
