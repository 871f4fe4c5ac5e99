package overload

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

const (
	// slowMin members must be slow within slowWithin. With fewer, a single bad machine would slow down the detection of
	// all failures.
	slowMin    = 3
	slowWithin = 10 * time.Second
	// StrainFor is the time for which a node stays strained after that. If it is too short, the work that has waited
	// causes the next overload.
	StrainFor = 20 * time.Second
)

// Meter collects the signs of an overload. It is not safe for concurrent use.
type Meter struct {
	ScoreMax int

	score         int
	punctual      int                 // ticks in a row
	slow          peer.Map[time.Time] // when members were last slow; fewer than slowMin
	strainedUntil time.Time
}

// Level returns the present level.
func (m *Meter) Level(now time.Time) Level {
	return Level{Score: m.score, IsStrained: now.Before(m.strainedUntil)}
}

// NoteLate is called when a timer of this node was late, or others have accused it.
func (m *Meter) NoteLate() {
	m.score = min(m.ScoreMax, m.score+1)
	m.punctual = 0
}

// NotePause is called when this node has not run for a while.
func (m *Meter) NotePause() {
	m.NoteLate()
	m.NoteLate()
}

// NotePunctual is called when a timer was on time. Two in a row lower the score.
func (m *Meter) NotePunctual() {
	m.punctual++
	if m.punctual == 2 {
		m.punctual = 0
		m.score = max(0, m.score-1)
	}
}

// NoteSlow is called when a member has responded late to a ping or to an accusation.
func (m *Meter) NoteSlow(now time.Time, id peer.ID) {
	m.slow.Put(id, now)
	m.slow.DeleteFunc(func(_ peer.ID, at time.Time) bool { return now.Sub(at) >= slowWithin })
	if m.slow.Len() >= slowMin {
		m.slow.Clear()
		m.strainedUntil = now.Add(StrainFor)
	}
}

// NoteLoad is called with the Load that a member reports.
func (m *Meter) NoteLoad(now time.Time, id peer.ID, load uint8) {
	if load >= slowScore {
		m.NoteSlow(now, id)
	}
}

// Load returns the score as pings carry it.
func (m *Meter) Load() uint8 { return uint8(min(m.score, 255)) }

// HasSlowMember reports whether there is a recent sign that has not led to a strain yet.
func (m *Meter) HasSlowMember(now time.Time) bool {
	return slices.ContainsFunc(m.slow.Values(), func(at time.Time) bool { return now.Sub(at) < slowWithin })
}

// EndStrain returns true once after each strain has ended.
func (m *Meter) EndStrain(now time.Time) bool {
	if m.strainedUntil.IsZero() || now.Before(m.strainedUntil) {
		return false
	}
	m.strainedUntil = time.Time{}
	return true
}
