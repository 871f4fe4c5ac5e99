// Package history checks the promises of docs/reference/guarantees.md from outside. Run lets applications call, publish, write and lead through the
// public client while it causes random faults, and records what they see. Check reads only that record. It never asks a node.
//
// The tests of this package run whole nodes in virtual time. A seed selects the faults, but not the order of goroutines, so repeat a
// seed that has failed:
//
//	go test ./tests/history -run RandomFaults -from 7 -seeds 1 -count 20
//
// This package is not public API, and can change in any release.
package history

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// A Kind is the kind of an event.
type Kind string

// What happened to nodes and to the network.
const (
	Started   Kind = "started"   // a sidecar; it had joined at End
	Killed    Kind = "killed"    // a sidecar
	Stopped   Kind = "stopped"   // a sidecar, from SIGTERM to its exit
	Removed   Kind = "removed"   // the application has ended, and the name does not return
	Paused    Kind = "paused"    // a sidecar
	Disturbed Kind = "disturbed" // the network, as Value describes
)

// What applications did and saw.
const (
	Called       Kind = "called"       // Key is the ID of the call, Value its form
	Ran          Kind = "ran"          // a handler, for the call in Key
	Subscribed   Kind = "subscribed"   // to the topic in Subject
	Unsubscribed Kind = "unsubscribed" // from it
	Published    Kind = "published"    // message N, to the nodes in To or to all
	Received     Kind = "received"     // message N of the node in Key
	Gap          Kind = "gap"          // for the node in Key, or for all
	Put          Kind = "put"          // Value
	Added        Kind = "added"        // 1, with the sum N
	Deleted      Kind = "deleted"      // Key
	Saw          Kind = "saw"          // a change in a mirror; Value is empty if the key is gone
	Final        Kind = "final"        // the Entries of a bucket after the last fault, in the place that Key names
	Ordered      Kind = "ordered"      // the job in Key from the node in To; Value is its form
	Worked       Kind = "worked"       // on the job in Key; N is the number of missed ones
	Led          Kind = "led"          // the work for the role in Subject
	Flooded      Kind = "flooded"      // the workers of the node in To with N abcasts; Counts has what each one got
	Surveyed     Kind = "surveyed"     // its N workers with the multicall in Key; Counts has how many ran it
)

// An Outcome is how a request ended.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"
	Refused Outcome = "refused" // a *client.Error: nothing was done
	Unknown Outcome = "unknown" // any other error
)

// An Event is one line of a history. Its fields depend on its Kind.
type Event struct {
	Kind       Kind
	Begin, End time.Duration // since the start of the run
	Node       string        // the name; each name has one application
	Subject    string        // a method, topic, bucket or role
	Key, Value string
	N          int
	Outcome    Outcome
	Note       string // for people: an error or a reason

	Results         []client.NodeVerdict
	Incomplete      bool // the result was marked as incomplete
	Batch, Failures int  // of a rolling call
	To              []string
	Counts          []int
	Except          string // the node that a message is not for
	HasMirror       bool
	Mirrored        string // what the mirror of the writer had when the write returned
	Entries         map[string]string
}

func (e Event) String() string {
	words := []string{fmt.Sprintf("%9.4f..%.4f", e.Begin.Seconds(), e.End.Seconds()), e.Node, string(e.Kind), e.Subject, e.Key, e.Value}
	if e.N != 0 {
		words = append(words, fmt.Sprint("#", e.N))
	}
	if e.Counts != nil {
		words = append(words, fmt.Sprint(e.Counts))
	}
	if e.Except != "" {
		words = append(words, "except", e.Except)
	}
	words = append(words, strings.Join(e.To, ","), string(e.Outcome), e.Note)
	for _, v := range e.Results {
		words = append(words, fmt.Sprintf("[%s %.6s %s/%s extra=%t %s]", v.Name, v.NodeID, v.Verdict, v.Executed, v.Extra, v.Reason))
	}
	return strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), " ")
}

// A History has the events of a run. Those of one subscription or mirror are in the order in which the application saw them.
type History struct {
	Events []Event
	// Slack is added to the promised times. It is zero in virtual time.
	Slack time.Duration
}

// Of returns the events of some kinds.
func (h History) Of(kinds ...Kind) (events []Event) {
	for _, e := range h.Events {
		if slices.Contains(kinds, e.Kind) {
			events = append(events, e)
		}
	}
	return events
}

// A Violation is a broken promise, with the events that show it.
type Violation struct {
	Rule     string
	Evidence []Event
}

// Check returns the violations in a history.
func (h History) Check() []Violation {
	c := &checker{History: h, faults: h.Of(Started, Killed, Stopped, Removed, Paused, Disturbed)}
	for _, e := range h.Events {
		c.end = max(c.end, e.End)
	}
	c.checkCalls()
	c.checkTopics()
	c.checkState()
	c.checkRoles()
	c.checkSlowRole()
	c.checkJobs()
	c.checkCrowds()
	return c.violations
}

// Explain describes the first violations of each rule, and lists the faults.
func (h History) Explain(violations []Violation) string {
	const most = 2
	var b strings.Builder
	count := map[string]int{}
	for _, v := range violations {
		if count[v.Rule]++; count[v.Rule] <= most {
			fmt.Fprintln(&b, "violation:", v.Rule)
			for _, e := range v.Evidence {
				fmt.Fprintln(&b, "  ", e)
			}
		}
	}
	fmt.Fprintln(&b, "in total:", count, "\nfaults:")
	for _, e := range h.Of(Started, Killed, Stopped, Removed, Paused, Disturbed) {
		fmt.Fprintln(&b, "  ", e)
	}
	return b.String()
}

const (
	// reconnectTime is how long nodes may need to connect again after a partition or a pause.
	reconnectTime = 15 * time.Second
	never         = time.Duration(math.MaxInt64)
)

// A checker has a history, and answers questions about its faults.
type checker struct {
	History

	faults     []Event
	end        time.Duration
	violations []Violation
}

func (c *checker) violate(rule string, evidence ...Event) {
	c.violations = append(c.violations, Violation{rule, evidence})
}

// had reports whether there was a fault of some kinds within a time, on one node, or anywhere if node is empty.
func (c *checker) had(node string, from, to time.Duration, kinds ...Kind) bool {
	for i := range c.faults { // by index, because events are large
		if f := &c.faults[i]; f.Begin <= to && from <= f.End && (node == "" || f.Node == node) && slices.Contains(kinds, f.Kind) {
			return true
		}
	}
	return false
}

// apart reports whether running nodes may have been unable to reach each other within a time.
func (c *checker) apart(from, to time.Duration) bool {
	return c.had("", from-reconnectTime, to, Paused, Disturbed)
}

// connectedFor returns the end of the first period after a time in which all running nodes could reach each other.
func (c *checker) connectedFor(period, after time.Duration) time.Duration {
	period += c.Slack
	for c.apart(after, after+period) {
		after += time.Second / 4
	}
	return after + period
}

// sidecarAt returns the start of the latest sidecar of a node at a time.
func (c *checker) sidecarAt(node string, at time.Duration) (started Event) {
	for _, f := range c.faults {
		if f.Kind == Started && f.Node == node && f.Begin <= at && f.Begin >= started.Begin {
			started = f
		}
	}
	return started
}
