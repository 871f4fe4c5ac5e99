package discovery

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
)

// One sample proves nothing about an address that it lacks, but many do. If a source draws k of n addresses at random,
// a sample lacks a listed address with the probability 1 - k/n.

const (
	// sampleErrorMax is the probability with which enough samples can all lack an address that is still listed.
	sampleErrorMax = 0.001
	// drawsMax is the number of samples that are remembered. It is enough for samples of 8 among 4,000 addresses.
	drawsMax = 4096
)

// A draw is a sample that is independent of the others.
type draw struct {
	at   time.Time
	miss float64 // the probability that it lacks a listed address
}

// noteDraw records a sample of a size, and keeps only as many earlier ones as the evidence needs.
func (r *registry) noteDraw(now time.Time, source, size int) {
	known := 0
	for _, rec := range r.sorted {
		if l := rec.by(source); l != nil && l.presence >= sampledOut {
			known++
		}
	}
	// Too high a number only delays the evidence. The samples may not have shown each node yet, nor the one in question.
	listed := max(known, len(r.members)+1, size) + 1
	s := r.sources[source]
	s.draws = append(s.draws[max(len(s.draws)+1-drawsMax, 0):], draw{now, 1 - float64(size)/float64(listed)})
	s.sampledFrom = time.Time{}
	allMiss := 1.0
	for n, d := range slices.Backward(s.draws) {
		if allMiss *= d.miss; allMiss < sampleErrorMax {
			s.draws, s.sampledFrom = s.draws[n:], d.at
			return
		}
	}
}

// sampledFrom returns [Inventory.SampledFrom].
func (r *registry) sampledFrom() (from time.Time) {
	for _, s := range r.sources {
		if !s.listsAll() || (!s.isPartial && !s.health.LastSuccess.IsZero()) {
			continue
		}
		if s.sampledFrom.IsZero() {
			return time.Time{}
		}
		from = deadline.Earliest(from, s.sampledFrom)
	}
	return from
}
