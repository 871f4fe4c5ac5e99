package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The programs load.* work in rounds, whose IDs look like go-old:7. They print these lines:
//
//	called ID, published ID, wrote ID   a step of a round has succeeded
//	failed ID ERROR                     it has not
//	VERDICT ID NODE                     a result of the call
//	finished ID                         the round is over
//	ran ID, received ID                 a call or a message has arrived
//	gap                                 messages may be missing

// A loadedNode is a sidecar with one of these programs.
type loadedNode struct {
	*sidecar

	output func() string
	seen   int // the number of rounds that takeRounds has returned
}

// Each library of each version runs next to one sidecar, and stays while that one is replaced.
func TestARollingUpgradeAndItsRollbackLoseNothing(t *testing.T) {
	begin(t)
	nodes := startLoad(t)
	takeRounds(t, nodes) // the first calls and messages can precede a handler or subscription
	var written []string
	for _, next := range []version{current, old} {
		for _, restarted := range nodes {
			restarted.restartAs(t, next)
			awaitHandlers(t, nodes)
			for caller, rounds := range takeRounds(t, nodes) {
				for _, id := range rounds {
					checkRound(t, nodes, caller, restarted, id)
					if caller.count("wrote "+id) > 0 {
						written = append(written, id)
					}
				}
			}
		}
		for _, n := range nodes {
			eventually(t, func() error { return n.hasEntries(t, written) })
		}
	}
	t.Logf("%d entries are kept", len(written))
}

func startLoad(t *testing.T) (nodes []*loadedNode) {
	t.Helper()
	for age, libraries := range map[string]version{"old": old, "new": current} {
		for _, language := range []string{"go", "py", "mjs"} {
			config := settings{}
			if len(nodes) > 0 {
				config = nodes[0].joining()
			}
			config["tuning"] = settings{"detection_factor": 30} // a busy machine must not cause a partition
			n := &loadedNode{sidecar: old.start(t, language+"-"+age, config)}
			env := append(n.env(), "LOAD_NAME="+n.name)
			env, command := libraries.commandFor(t, env, "testdata/programs/load."+language)
			n.output, _ = n.backgroundProgram(t, env, command...)
			nodes = append(nodes, n)
		}
	}
	awaitHandlers(t, nodes)
	return nodes
}

func awaitHandlers(t *testing.T, nodes []*loadedNode) {
	t.Helper()
	for _, n := range nodes {
		if _, err := n.run(fmt.Sprintf("await %d --serving note --timeout 1m", len(nodes))).text(); err != nil {
			t.Fatalf("%v\n%s", err, n.output())
		}
	}
}

// takeRounds waits until each program has finished a round that began after this call. It returns the IDs of the rounds
// since the last call.
func takeRounds(t *testing.T, nodes []*loadedNode) map[*loadedNode][]string {
	t.Helper()
	rounds := map[*loadedNode][]string{}
	for _, n := range nodes {
		for last := strings.Count(n.output(), "finished ") + 2; n.seen < last; n.seen++ {
			rounds[n] = append(rounds[n], fmt.Sprint(n.name, ":", n.seen+1))
		}
	}
	for n, ids := range rounds {
		n.awaitLine(t, "finished "+ids[len(ids)-1])
	}
	return rounds
}

// checkRound checks a round that can have overlapped with a restart. The other nodes must not notice the restart. The
// restarted one may miss a call or message, or fail to send it, but not silently.
func checkRound(t *testing.T, nodes []*loadedNode, caller, restarted *loadedNode, id string) {
	t.Helper()
	if caller != restarted && strings.Contains(caller.output(), "failed "+id+" ") {
		t.Fatalf("the round %s has failed in the restart of %s:\n%s", id, restarted.name, caller.output())
	}
	for _, n := range nodes {
		isAffected := caller == restarted || n == restarted
		hasReplied := caller.count("replied "+id+" "+n.name) > 0
		if !hasReplied && !isAffected {
			t.Fatalf("the call %s lacks %s in the restart of %s:\n%s", id, n.name, restarted.name, caller.output())
		}
		if runs := n.count("ran " + id); runs > 1 || (hasReplied && runs == 0) {
			t.Errorf("%s has run the call %s %d times, want once", n.name, id, runs)
		}
		if caller.count("published "+id) > 0 {
			eventually(t, func() error { return n.hasMessage(caller, id, isAffected) })
		}
	}
}

// hasMessage returns an error unless a message has arrived once. With acceptsGap, a gap can take its place.
func (n *loadedNode) hasMessage(sender *loadedNode, id string, acceptsGap bool) error {
	copies := n.count("received " + id)
	if copies == 1 || (copies == 0 && acceptsGap && n.hasGapAt(sender, id)) {
		return nil
	}
	return fmt.Errorf("%s has received the message %s %d times, want once:\n%s", n.name, id, copies, n.output())
}

// hasGapAt reports whether a gap lies between the sender's messages before and after a missing one.
func (n *loadedNode) hasGapAt(sender *loadedNode, id string) bool {
	missing := strings.TrimPrefix(id, sender.name+":")
	hasGap := false
	for line := range strings.SplitSeq(n.output(), "\n") {
		round, isOfSender := strings.CutPrefix(line, "received "+sender.name+":")
		switch {
		case line == "gap":
			hasGap = true
		case isOfSender && fmt.Sprintf("%9s", round) > fmt.Sprintf("%9s", missing):
			return hasGap
		case isOfSender:
			hasGap = false
		}
	}
	return false
}

func (n *loadedNode) hasEntries(t *testing.T, keys []string) error {
	t.Helper()
	list := entries(t, n.sidecar, "rounds")
	for _, key := range keys {
		if !slices.ContainsFunc(list, func(e entry) bool { return e.Key == key }) {
			return fmt.Errorf("%s lacks the entry %s, whose write has succeeded", n.name, key)
		}
	}
	return nil
}

// count returns how often the program has printed a line.
func (n *loadedNode) count(line string) (count int) {
	for printed := range strings.Lines(n.output()) {
		if printed == line+"\n" {
			count++
		}
	}
	return count
}

func (n *loadedNode) awaitLine(t *testing.T, line string) {
	t.Helper()
	eventually(t, func() error { return contains(n.output(), line+"\n") })
}
