package planner

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

const waits = "confirm=handler require=serving"

var (
	names     = []string{"b", "c", "d", "e"}
	listings  = []string{"list", "withdraw", "ready", "unready", "deleted"}
	arrivals  = []string{"join", "return", "appear", "unseen"}
	behaviors = []string{
		"serve", "exit", "signal", "fail", "drain", "undrain", "terminate", "announce", "announce-recovery", "leaving",
		"stop", "restart", "restart", "down", "forget", "east",
	}
	changes = []string{
		"wait 5ms", "wait 60ms", "wait 700ms", "wait 3s", "wait 70s", "rounds 1ms", "rounds 400ms", "rounds 1m",
		"source starting", "source stale", "source current", "stopping", "queue", "refuse", "cancel 1", "announce a",
		"noted d e", "takes 3s a",
	}
	abcasts = []string{
		waits, waits, waits + " timeout=1s", waits + " applications", waits + " node=b", waits + " serving",
		waits + " mib=2", waits + " mib=4", "plain", "node=b",
	}
	options = []string{
		"require=serving", "require=serving", "require=all", "retry", "recover", "stream", "applications", "serving",
		"timeout=15ms", "timeout=1s", "min=2", "zone=east", "node=b", "id=b", "batch=1", "batch=2",
		"batch=50% pause=1s total=8s",
	}
)

// randomLine returns a line of a script that is possible in a cluster.
func (d *driver) randomLine(t *rapid.T) string {
	pick := func(list []string) string { return rapid.SampledFrom(list).Draw(t, "word") }
	name := pick(names)
	switch kind, p := rapid.IntRange(0, 6).Draw(t, "kind"), d.process(name); {
	case kind == 0, len(d.calls) == 0 && kind == 1:
		words := rapid.SliceOfN(rapid.SampledFrom(options), 0, 3).Draw(t, "options")
		return "call " + strings.Join(words, " ")
	case kind == 6:
		return "abcast " + pick(abcasts)
	case kind == 1:
		return pick(changes)
	case kind == 2:
		return pick(listings) + " " + name
	case kind == 3 && p != nil && !p.member.TakesPart() && d.process(name+"2") == nil:
		return "take-over " + name
	case d.process(name+"2") != nil && d.process(name+"2").member.TakesPart(): // it has the address
		return pick([]string{"serve", pick(behaviors)}) + " " + name + "2"
	case p == nil || !p.member.TakesPart():
		return pick(arrivals) + " " + name
	default:
		return pick(behaviors) + " " + name
	}
}

func TestEachNameHasOneResultAndOneRoundBeforeTheDeadline(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		d := newDriver()
		d.do(t, strings.Fields("members a b c"))
		for range rapid.IntRange(1, 60).Draw(rt, "lines") {
			line := d.randomLine(rt)
			rt.Log(line)
			d.do(t, strings.Fields(line))
			d.pass(time.Millisecond) // so that processes of one name start at different times
		}
		d.pass(time.Hour)
		for _, c := range d.calls {
			if wrong := d.check(c); wrong != "" {
				rt.Fatalf("call #%d: %s\n%s", c.Ref, wrong, &d.log)
			}
		}
		for name, refs := range d.received {
			if !slices.IsSorted(refs) {
				rt.Fatalf("%s has got the abcasts %v\n%s", name, refs, &d.log)
			}
		}
		if !d.machine.Deadline().IsZero() || len(d.machine.waiting) > 0 {
			rt.Fatal("the machine has kept a call that has ended")
		}
	})
}

// check returns the promise that a call has broken, or an empty string.
func (d *driver) check(c *story) string {
	if !c.HasPlan() {
		return ""
	}
	end := c.End
	if end.IsZero() { // each batch of a rolling call has the timeout
		end = c.Started.Add(time.Duration(c.Targets+1) * (c.Timeout + time.Second))
	}
	if c.endedAt.IsZero() || c.endedAt.After(end) {
		return "it has not ended by its deadline"
	}
	if c.MinReplies > 0 && c.mostRounds > 1 {
		return "its rounds overlap, although one may bring enough replies"
	}
	if c.plan.size > 0 && c.mostRequests > c.plan.size {
		return "it has exceeded its batch"
	}
	for name, count := range c.results {
		if count > 1 || c.asked[name] > 1 {
			return name + " has several results or rounds"
		}
	}
	for _, selected := range c.plan.selected {
		isCertain := selected.Member != nil && !c.plan.restarts[selected.Name] && !selected.IsMissing(c.endedAt)
		sharesAddress := d.process(selected.Name[:1]+"2") != nil // the call may have followed it to the other name
		if isCertain && !sharesAddress && !c.wasRefused && c.results[selected.Name] != 1 {
			return selected.Name + " has no result"
		}
	}
	for name := range c.asked {
		if c.results[name] == 0 {
			return name + " was asked, and has no result"
		}
	}
	return ""
}
