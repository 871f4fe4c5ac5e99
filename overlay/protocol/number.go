package protocol

import "time"

// A node numbers its calls and its broadcasts, and other nodes ignore a number that they have seen. So a hostile member could silence a
// node with messages that have its next numbers. Therefore a number has two parts: the upper 24 bits are its series, and the rest counts up
// from 1. A node begins with series 0. When other nodes know numbers that it has not used, it continues with a series that a
// hostile member cannot guess.
const countBits = 40

// SeriesOf returns the series of a sequence number.
func SeriesOf(seq uint64) uint64 { return seq >> countBits }

// CountOf returns the position of a sequence number in its series. The first one is 1.
func CountOf(seq uint64) uint64 { return seq & (1<<countBits - 1) }

// EndOfSeries returns the highest number of the series of a sequence number.
func EndOfSeries(seq uint64) uint64 { return seq | (1<<countBits - 1) }

// NewSeries returns the number before the first one of a new series. It consists of the nanoseconds of the time, which other nodes do not know.
func NewSeries(now time.Time) uint64 { return 1<<63 | uint64(now.UnixNano())<<countBits }
