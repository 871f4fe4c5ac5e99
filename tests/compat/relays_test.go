package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

// A repeated call follows the tree of the caller's last flood.
func TestRepeatedCallsRunOnceBehindOldAndNewRelays(t *testing.T) {
	begin(t)
	nodes := startRelays(t)
	oldCaller := nodes[len(nodes)-2]
	newCaller := nodes[len(nodes)-1]
	var want string
	call := func(caller *sidecar, payloads string) {
		caller.do(t, fmt.Sprintf("await %d --serving note --timeout 1m", len(nodes)))
		for _, payload := range payloads {
			caller.do(t, fmt.Sprintf("multicall note %c --timeout 1m", payload))
		}
		want += payloads
		for _, s := range nodes {
			if got := string(must(os.ReadFile(filepath.Join(s.dir, "runs")))(t)); got != want {
				t.Fatalf("after the calls of %s, %s has run %q, want %q", caller.name, s.name, got, want)
			}
		}
	}
	call(newCaller, "ab")
	// A caller that happens to be connected to all nodes would need no relay.
	nodes[3].cut(t, newCaller.name)
	eventually(t, func() error {
		relays := nodes[:len(nodes)-1]
		before := callsSent(t, relays)
		call(newCaller, "cdef")
		after := callsSent(t, relays)
		t.Logf("old relays sent %d copies, new ones %d", after[old]-before[old], after[current]-before[current])
		for _, v := range []version{old, current} {
			if after[v] == before[v] {
				return fmt.Errorf("no relay with the binary %s has forwarded a repeated call", v.binary)
			}
		}
		return nil
	})
	call(oldCaller, "ghij")

	// A relay of each version leaves a hole in the tree.
	for _, s := range nodes[:2] {
		s.do(t, "drain") // or its application would still count
		s.stop()
	}
	nodes = nodes[2:]
	eventually(t, func() error {
		if members := data[struct{ Members []any }](t, newCaller, "members").Members; len(members) != len(nodes) {
			return fmt.Errorf("the caller has %d members, want %d", len(members), len(nodes))
		}
		return nil
	})
	call(newCaller, "klmn")
}

// startRelays starts old and new sidecars in turn, over twice as many as a node has peers. Each records its calls.
func startRelays(t *testing.T) (nodes []*sidecar) {
	t.Helper()
	for i := range 12 {
		config := settings{}
		if i > 0 {
			config = nodes[0].joining()
		}
		v := old
		if i%2 == 1 {
			v = current
			config["tuning"] = settings{"direct_max": 0}
		}
		s := v.start(t, fmt.Sprint("node-", i), config)
		s.background(t, "handle", "note", "--", "tee", "-a", write(t, s.dir, "runs", ""))
		nodes = append(nodes, s)
	}
	return nodes
}

var callFrames = regexp.MustCompile(`starling_overlay_frames_total\{direction="out",message="call"\} (\d+)`)

// callsSent returns how many copies of calls the nodes of each version have sent.
func callsSent(t *testing.T, nodes []*sidecar) map[version]int {
	t.Helper()
	sums := map[version]int{}
	for _, s := range nodes {
		if match := callFrames.FindStringSubmatch(s.get(t, "/metrics").stdout); match != nil {
			sums[s.version] += must(strconv.Atoi(match[1]))(t)
		}
	}
	return sums
}

// A call has the name of a member that is down, and each relay must pass it on.
func TestACallWithAnExcludedNamePassesOldRelays(t *testing.T) {
	begin(t)
	nodes := startRelays(t)
	caller, lost := nodes[len(nodes)-1], nodes[1]
	living := slices.Delete(slices.Clone(nodes), 1, 2)
	caller.do(t, fmt.Sprintf("await %d --serving note --timeout 1m", len(nodes)))
	for _, s := range living {
		lost.cut(t, s.name)
	}
	eventually(t, func() error {
		if members := data[struct{ Members []any }](t, caller, "members").Members; len(members) != len(living) {
			return fmt.Errorf("the caller has %d members, want %d", len(members), len(living))
		}
		return nil
	})
	before := callsSent(t, living)[old]
	results := caller.run("multicall note a --timeout 1m").stdout
	for _, s := range nodes {
		want := map[bool]string{true: "a"}[s != lost]
		if got := string(must(os.ReadFile(filepath.Join(s.dir, "runs")))(t)); got != want {
			t.Errorf("%s has run %q, want %q\n%s", s.name, got, want, results)
		}
	}
	if !regexp.MustCompile(lost.name+` +down +no `).MatchString(results) || callsSent(t, living)[old] == before {
		t.Errorf("no old relay has forwarded a call that excludes %s:\n%s", lost.name, results)
	}
}
