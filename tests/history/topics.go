package history

import (
	"slices"
	"time"
)

// gapTime is how long after the nodes are connected a gap is due.
const gapTime = 10 * time.Second

func (c *checker) checkTopics() {
	published, ends, streams := c.Of(Published), c.Of(Unsubscribed), map[[2]string][]Event{}
	for _, e := range c.Of(Received, Gap) {
		streams[[2]string{e.Node, e.Subject}] = append(streams[[2]string{e.Node, e.Subject}], e)
	}
	for _, sub := range c.Of(Subscribed) {
		stream := streams[[2]string{sub.Node, sub.Subject}]
		got, end := c.checkOrder(stream), never
		if i := slices.IndexFunc(c.faults, func(f Event) bool { return f.Kind == Removed && f.Node == sub.Node }); i >= 0 {
			end = c.faults[i].End
		}
		until := never
		if i := slices.IndexFunc(ends, func(e Event) bool { return e.Node == sub.Node && e.Subject == sub.Subject && e.End >= sub.End }); i >= 0 {
			until = ends[i].End
		}
		for _, p := range published {
			if p.Subject != sub.Subject {
				continue
			}
			selected := p.Except != sub.Node && (p.To == nil || slices.Contains(p.To, sub.Node))
			switch e, arrived := got[message{p.Node, p.N}]; {
			case arrived && p.Outcome == Refused:
				c.violate("a refused message arrived", p, e)
			case arrived && !selected:
				c.violate("a message arrived at a node that was not selected", p, e)
			case !arrived && selected && p.Outcome == OK && p.Begin > sub.End && p.Begin < min(end, until):
				c.checkMissed(p, sub, until, stream)
			}
		}
	}
}

type message struct {
	sender string
	n      int
}

// checkOrder returns the messages of a subscription.
func (c *checker) checkOrder(stream []Event) map[message]Event {
	got, latest := map[message]Event{}, map[string]Event{}
	for _, e := range stream {
		if e.Kind == Gap {
			continue
		}
		m := message{e.Key, e.N}
		if first, twice := got[m]; twice {
			c.violate("a message arrived twice", first, e)
		} else if e.N < latest[e.Key].N {
			c.violate("messages arrived out of order", latest[e.Key], e)
		}
		got[m], latest[e.Key] = e, e
	}
	return got
}

// checkMissed looks for the gap in the place of a message. The subscription lasted until some time.
func (c *checker) checkMissed(p, sub Event, until time.Duration, stream []Event) {
	due := c.connectedFor(gapTime, p.End)
	for _, s := range c.faults { // a sidecar that does not run reports nothing
		if s.Kind == Started && s.Node == sub.Node && s.End > p.Begin && c.had(sub.Node, p.Begin-gapTime, due, Killed, Stopped) {
			due = max(due, c.connectedFor(gapTime, s.End))
		}
	}
	if s := c.sidecarAt(p.Node, p.End); c.apart(s.Begin, s.End) && c.had(p.Node, p.End, c.connectedFor(0, s.Begin), Killed, Stopped) {
		return // the sender may have started and ended without reaching another node
	}
	if c.hasEndedUnannounced(p) {
		return
	}
	for _, e := range stream {
		switch {
		case e.End < p.Begin || e.End > min(due, until):
		case e.Kind == Gap && (e.Key == "" || e.Key == p.Node):
			return
		case e.Kind == Received && e.Key == p.Node && e.N > p.N:
			c.violate("a later message arrived before the gap", p, e)
			return
		}
	}
	if due < min(c.end, until) && !c.had(sub.Node, 0, due, Removed) {
		c.violate("a message was missed without a gap", p, sub)
	}
}

// announceTime is how long a connected node needs to announce that it sends to a topic.
const announceTime = time.Second

// hasEndedUnannounced reports whether the sidecar that sent a message ended before any node could know that it sends to the
// topic. Then its failure looks like that of an unrelated node, which must cause no gap.
func (c *checker) hasEndedUnannounced(p Event) bool {
	began := c.sidecarAt(p.Node, p.End).Begin
	for _, first := range c.Of(Published) {
		if first.Node == p.Node && first.Subject == p.Subject && first.Begin >= began && first.Outcome == OK {
			return c.had(p.Node, p.End, c.connectedFor(announceTime, first.End), Killed, Stopped)
		}
	}
	return false
}
