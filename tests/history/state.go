package history

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// The buckets.
const (
	itemsBucket    = "items"    // each key is put once, and deleted by applications that have seen it
	settingsBucket = "settings" // all applications replace a few keys
	countsBucket   = "counts"   // all applications add to a few keys
	onlineBucket   = "online"   // each application holds its name
)

var buckets = []string{itemsBucket, settingsBucket, countsBucket, onlineBucket}

const (
	// spreadTime is how long a write may need to reach another node.
	spreadTime = 250 * time.Millisecond
	// mirrorTime is how long a write waits for the mirrors of its client.
	mirrorTime = 5 * time.Second
)

type place struct{ bucket, key string }

// durable reports whether a write must survive. It can be lost only with a crash, or with a sidecar that stops while it reaches no other.
func (c *checker) durable(w Event) bool {
	spread := c.connectedFor(spreadTime, w.End)
	if w.Outcome != OK || c.had(w.Node, w.Begin, spread, Killed) {
		return false
	}
	return !c.had(w.Node, w.Begin, spread, Stopped) || !c.apart(w.End, spread) && !c.had("", w.Begin, spread, Killed)
}

func (c *checker) checkState() {
	writes := map[place][]Event{}
	for _, w := range c.Of(Put, Added, Deleted) {
		writes[place{w.Subject, w.Key}] = append(writes[place{w.Subject, w.Key}], w)
	}
	final := map[string]Event{}
	for _, e := range c.Of(Final) {
		if first, has := final[e.Subject]; !has {
			final[e.Subject] = e
		} else if !maps.Equal(first.Entries, e.Entries) {
			first.Note, e.Note = surplus(first.Entries, e.Entries), surplus(e.Entries, first.Entries)
			c.violate("copies differ at the end", first, e)
		}
		if e.Subject == onlineBucket && !slices.Equal(slices.Sorted(maps.Keys(e.Entries)), c.living()) {
			c.violate("the owned entries are not those of the running applications", e)
		}
	}
	for p, all := range writes {
		last := final[p.bucket]
		last.Key, last.Value = p.key, last.Entries[p.key]
		if p.bucket == countsBucket {
			c.checkCounter(all, last)
		} else {
			c.checkEntry(all, last)
		}
		c.checkOwnWrites(all)
	}
	c.checkMirrors(writes)
}

// surplus describes the entries that another copy does not have.
func surplus(entries, other map[string]string) string {
	entries = maps.Clone(entries)
	maps.DeleteFunc(entries, func(key, value string) bool { return other[key] == value })
	return fmt.Sprint(entries)
}

func (c *checker) living() (names []string) {
	for _, f := range c.faults {
		if f.Kind == Started && !c.had(f.Node, 0, never, Removed) {
			names = append(names, f.Node)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func number(value string) int {
	n, _ := strconv.Atoi(value) // a missing counter is 0
	return n
}

func (c *checker) checkCounter(additions []Event, last Event) {
	least, most := 0, 0
	for _, w := range additions {
		if c.durable(w) {
			least++
		}
		if w.Outcome != Refused {
			most++
		}
	}
	last.Note = fmt.Sprintf("want %d to %d", least, most)
	if sum := number(last.Value); sum < least {
		c.violate("an acknowledged addition was lost", last)
	} else if sum > most {
		c.violate("a counter is too high", last)
	}
}

// deleting reports whether a deletion may have taken effect by a time.
func deleting(writes []Event, by time.Duration) bool {
	return slices.ContainsFunc(writes, func(w Event) bool { return w.Kind == Deleted && w.Outcome != Refused && w.Begin <= by })
}

func (c *checker) checkEntry(writes []Event, last Event) {
	winner := slices.IndexFunc(writes, func(w Event) bool { return w.Kind == Put && w.Value == last.Value })
	if last.Value != "" && (winner < 0 || writes[winner].Outcome == Refused) {
		c.violate("an entry has a value that was not accepted", append([]Event{last}, writes...)...)
		return
	}
	for _, w := range writes {
		switch {
		case !c.durable(w):
		case w.Kind == Deleted && last.Value != "":
			c.violate("a deleted entry exists", writes[winner], w, last)
		case w.Kind == Put && last.Value == "" && !deleting(writes, never):
			c.violate("an acknowledged write was lost", w, last)
		case w.Kind == Put && last.Value != "" && writes[winner].Outcome == OK && writes[winner].End+time.Millisecond < w.Begin:
			c.violate("an older value has won", writes[winner], w)
		}
	}
}

// checkOwnWrites checks that the mirror of a writer had the write when it returned.
func (c *checker) checkOwnWrites(writes []Event) {
	for _, w := range writes {
		switch {
		case w.Outcome != OK || !w.HasMirror || w.End-w.Begin >= mirrorTime && c.had(w.Node, w.Begin, w.End, Paused, Killed, Stopped):
		case w.Kind == Added && number(w.Mirrored) < w.N && c.durable(w), w.Kind == Deleted && w.Mirrored != "" && c.durable(w),
			w.Kind == Put && w.Subject == itemsBucket && w.Mirrored == "" && !deleting(writes, w.End) && c.durable(w):
			w.Note = "the mirror had " + strconv.Quote(w.Mirrored)
			c.violate("a mirror lacks a write of its application", w)
		}
	}
}

// checkMirrors checks that a mirror goes back only if a write can have been lost.
func (c *checker) checkMirrors(writes map[place][]Event) {
	type view struct {
		node string
		place
	}
	before := map[view]Event{}
	for _, e := range c.Of(Saw) {
		v := view{e.Node, place{e.Subject, e.Key}}
		last, known := before[v]
		before[v] = e
		all := writes[v.place]
		var rule string
		switch {
		case !known || e.Value == last.Value:
		case e.Value == "" && !deleting(all, e.End):
			rule = "a mirror lost an entry"
		case e.Subject == itemsBucket && last.Value == "":
			rule = "a deleted entry returned to a mirror"
		case e.Subject == countsBucket && number(e.Value) < number(last.Value):
			rule = "a counter decreased in a mirror"
		}
		// What the mirror had seen can be missing in the next sidecar: if it was lost, or if it is on the other side of a partition.
		restarted := c.had(e.Node, last.End, e.End, Killed, Stopped, Started)
		if rule != "" && (!restarted || !c.apart(e.End, e.End) && !slices.ContainsFunc(all, func(w Event) bool {
			return w.Begin <= last.End && w.Outcome != Refused && !c.durable(w)
		})) {
			c.violate(rule, last, e)
		}
	}
}
