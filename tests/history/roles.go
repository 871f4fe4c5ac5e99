package history

import (
	"slices"
	"time"
)

// The roles.
const (
	anyRole      = "any"
	majorityRole = "majority"
)

const (
	// minorityTime is how long both sides of a partition can see a majority.
	minorityTime = 15 * time.Second
	// windDownTime is how long the work of a leader needs to stop.
	windDownTime = 200 * time.Millisecond
	// vacancyTime is how long before the end of a run the last leader may have ended.
	vacancyTime = 5 * time.Second
)

func (c *checker) checkRoles() {
	terms := c.Of(Led)
	for i, a := range terms {
		for _, b := range terms[:i] {
			from, to := max(a.Begin, b.Begin), min(a.End, b.End)
			stopping := to-from <= windDownTime+c.Slack
			switch {
			case a.Subject != b.Subject || a.Subject == slowRole || from >= to:
			case c.had("", from-reconnectTime, from, Disturbed):
				if a.Subject == majorityRole && to-from > minorityTime+c.Slack || !c.apart(to-c.Slack, to) {
					c.violate("two leaders overlap for too long", b, a)
				}
			case stopping && (c.had(a.Node, from-windDownTime, to, Killed) || c.had(b.Node, from-windDownTime, to, Killed)):
			default:
				c.violate("two leaders overlap", b, a)
			}
		}
	}
	for _, role := range []string{anyRole, majorityRole} {
		if !slices.ContainsFunc(terms, func(e Event) bool { return e.Subject == role && e.End >= c.end-vacancyTime-c.Slack }) {
			c.violate("a role has no leader at the end", Event{Kind: Led, Subject: role})
		}
	}
}
