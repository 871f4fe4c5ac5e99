package compat

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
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
	counts map[string]int // how often the output had each line, at the last call of checkRounds
	seen   int            // the number of rounds that takeRounds has returned
}

// Each library of each version runs next to one sidecar, and stays while that one is replaced.
func TestARollingUpgradeAndItsRollbackLoseNothing(t *testing.T) {
	begin(t)
	nodes := startLoad(t)
	takeRounds(t, nodes) // the first calls and messages can precede a handler or subscription
	for _, next := range []version{current, old} {
		for _, restarted := range nodes {
			restarted.restartAs(t, next)
			awaitHandlers(t, nodes)
			rounds := takeRounds(t, nodes)
			eventually(t, func() error { return checkRounds(nodes, restarted, rounds) }) // messages can be on their way
		}
		written := writtenKeys(nodes)
		for _, n := range nodes {
			eventually(t, func() error { return n.hasEntries(t, written) })
		}
		t.Logf("each node has the %d written entries", len(written))
	}
}

func startLoad(t *testing.T) (nodes []*loadedNode) {
	t.Helper()
	var starts []func() // no program runs while the others are built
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
			starts = append(starts, func() { n.output, _ = n.backgroundProgram(t, env, command...) })
			nodes = append(nodes, n)
		}
	}
	for _, start := range starts {
		start()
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
		eventually(t, func() error { return contains(n.output(), "finished "+ids[len(ids)-1]+"\n") })
	}
	return rounds
}

func checkRounds(nodes []*loadedNode, restarted *loadedNode, rounds map[*loadedNode][]string) error {
	for _, n := range nodes {
		n.counts = map[string]int{}
		for line := range strings.SplitSeq(n.output(), "\n") {
			n.counts[line]++
		}
	}
	for caller, ids := range rounds {
		for _, id := range ids {
			for _, n := range nodes {
				if err := n.checkRound(caller, restarted, id); err != nil {
					return fmt.Errorf("round %s at %s, in the restart of %s: %w\n%s", id, n.name, restarted.name, err,
						caller.linesAbout(id))
				}
			}
		}
	}
	return nil
}

// checkRound checks what a round has done at this node. It can have overlapped with a restart, which the other nodes
// must not notice. The restarted one may miss a call or a message, or fail to send it, but not silently.
func (n *loadedNode) checkRound(caller, restarted *loadedNode, id string) error {
	did := func(step string) bool { return caller.counts[step+" "+id] > 0 }
	hasSucceeded := did("called") && did("published") && did("wrote")
	isAffected := caller == restarted || n == restarted
	hasReplied := caller.counts["replied "+id+" "+n.name] > 0
	runs, copies := n.counts["ran "+id], n.counts["received "+id]
	switch {
	case !hasSucceeded && caller != restarted:
		return errors.New("a step has failed")
	case !hasReplied && !isAffected:
		return errors.New("the call has no reply")
	case runs > 1, hasReplied && runs == 0:
		return fmt.Errorf("the handler has run %d times, want once", runs)
	case copies > 1:
		return fmt.Errorf("the message has arrived %d times, want once", copies)
	case copies == 1, !did("published"):
		return nil
	case !isAffected:
		return errors.New("the message is lost")
	case !n.hasGapAt(caller, id):
		return errors.New("the message is lost, and no gap was reported")
	default:
		return nil
	}
}

// hasGapAt reports whether a gap lies between the sender's messages before and after a missing one.
func (n *loadedNode) hasGapAt(sender *loadedNode, id string) bool {
	missing, _ := strconv.Atoi(strings.TrimPrefix(id, sender.name+":"))
	hasGap := false
	for line := range strings.SplitSeq(n.output(), "\n") {
		number, isOfSender := strings.CutPrefix(line, "received "+sender.name+":")
		round, _ := strconv.Atoi(number)
		switch {
		case line == "gap":
			hasGap = true
		case isOfSender && round > missing:
			return hasGap
		case isOfSender:
			hasGap = false
		}
	}
	return false
}

func (n *loadedNode) linesAbout(id string) string {
	lines := regexp.MustCompile(`(?m)^\w+ `+id+`\b.*`).FindAllString(n.output(), -1)
	return strings.Join(lines, "\n")
}

// writtenKeys returns the keys of all writes that have succeeded.
func writtenKeys(nodes []*loadedNode) (keys []string) {
	for _, n := range nodes {
		for line := range n.counts {
			if key, ok := strings.CutPrefix(line, "wrote "); ok {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

func (n *loadedNode) hasEntries(t *testing.T, keys []string) error {
	t.Helper()
	exists := map[string]bool{}
	for _, e := range entries(t, n.sidecar, "rounds") {
		exists[e.Key] = true
	}
	for _, key := range keys {
		if !exists[key] {
			return fmt.Errorf("%s lacks the entry %s, whose write has succeeded", n.name, key)
		}
	}
	return nil
}
