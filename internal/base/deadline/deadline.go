// Package deadline has small functions for deadlines that are stored in fields, and a
// queue for many of them. The zero time means that there is no deadline. The package
// reads no clock: the current time is an argument.
package deadline

import "time"

// Due reports whether a deadline is set and has passed.
func Due(now, at time.Time) bool { return !at.IsZero() && !now.Before(at) }

// Earliest returns the first of the deadlines that are set, or zero if none is.
func Earliest(deadlines ...time.Time) time.Time {
	var first time.Time
	for i := range deadlines {
		if at := &deadlines[i]; !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = *at
		}
	}
	return first
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// Next returns the first time after now that is a whole number of periods before or after origin. Periodic work with
// one origin is due at the same moments, so it wakes the process only once.
func Next(now, origin time.Time, period time.Duration) time.Time {
	past := now.Sub(origin) % period
	if past < 0 {
		past += period
	}
	return now.Add(period - past)
}
