package rpc

import (
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// ratePeriod is the length of a period. A rate is the mean of the current period and the previous one.
	ratePeriod = 5 * time.Second
	// ratesMax limits the topics with rates. When it is reached, the less busy half is forgotten.
	ratesMax = 2048
)

// What happens to the messages of a topic.
const (
	ratePublished = iota
	rateReceived
	rateDropped
	rateKinds
)

// rates counts the recent messages of the busiest topics. Service.mu guards it.
type rates map[string]*meter

// meter counts the messages of one topic.
type meter struct {
	began             time.Time // the current period
	hasPrevious       bool
	current, previous [rateKinds]uint64
}

// add counts messages of a topic.
func (r rates) add(topic string, kind, messages int) {
	now, m := time.Now(), r[topic]
	if m == nil {
		if len(r) >= ratesMax {
			r.forgetHalf(now)
		}
		m = &meter{began: now}
		r[strings.Clone(topic)] = m // the text can be a part of a large message
	}
	if m.advance(now); m.sum() == 0 { // the mean of a new burst does not include the silence before it
		*m = meter{began: now}
	}
	m.current[kind] += uint64(messages)
}

func (r rates) forgetHalf(now time.Time) {
	sums := make([]uint64, 0, len(r))
	for _, m := range r {
		m.advance(now)
		sums = append(sums, m.sum())
	}
	slices.Sort(sums)
	median := sums[len(sums)/2]
	maps.DeleteFunc(r, func(_ string, m *meter) bool { return m.sum() < median })
	maps.DeleteFunc(r, func(_ string, m *meter) bool { return m.sum() == median && len(r) > ratesMax/2 })
}

// advance begins the period that contains now.
func (m *meter) advance(now time.Time) {
	switch age := now.Sub(m.began); {
	case age >= 2*ratePeriod:
		*m = meter{began: now}
	case age >= ratePeriod:
		*m = meter{began: m.began.Add(ratePeriod), hasPrevious: true, previous: m.current}
	}
}

func (m *meter) sum() (n uint64) {
	for kind := range rateKinds {
		n += m.current[kind] + m.previous[kind]
	}
	return n
}

// perSecond returns the rates. They are means of at least one second. m can be nil.
func (m *meter) perSecond(now time.Time) (each [rateKinds]float64) {
	if m == nil {
		return each
	}
	m.advance(now)
	span := now.Sub(m.began)
	if m.hasPrevious {
		span += ratePeriod
	}
	for kind := range each {
		each[kind] = float64(m.current[kind]+m.previous[kind]) / max(span.Seconds(), 1)
	}
	return each
}
