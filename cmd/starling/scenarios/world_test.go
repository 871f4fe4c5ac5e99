package scenarios

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/nodetest"
)

// The times of "What happens when a part fails" and "One name, one node" in docs/reference/membership.md.
const (
	crashIsDown    = 500 * time.Millisecond // "within half a second"
	hangIsDown     = 7 * time.Second        // "about six seconds"
	severalAreDown = hangIsDown + 10*time.Second
	restartCounts  = 2 * time.Second // "usually within a second"
)

// spread is the time in which a change reaches all nodes of a healthy cluster.
const spread = time.Second

// A world is a cluster with the commands of the binary.
type world struct {
	*nodetest.Cluster
	t *testing.T
}

// inCluster runs a test in a cluster whose nodes know each other.
func inCluster(t *testing.T, o nodetest.Options, test func(t *testing.T, w world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, world{nodetest.Start(t, o), t}) })
}

// startAll starts a cluster in which some nodes reject each other.
func startAll(t *testing.T, o nodetest.Options) world {
	t.Helper()
	c := nodetest.New(t, o)
	c.StartAll()
	return world{c, t}
}

// run runs a command at a node, and returns its output and exit code. Spaces separate the arguments.
func (w world) run(n *nodetest.Node, command string) (said string, code int) {
	var out strings.Builder
	root := &cobra.Command{Use: "starling", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(cli.Abcast(), cli.Call(), cli.Members(), cli.Multicall(), cli.Status(), cli.Top(), cli.Topics(), cli.Check(nodetest.Version, nil), cli.State(), cli.Fault(), cli.Forget())
	root.AddCommand(cli.Drain(), cli.Await(), cli.Cast(), cli.Ping())
	root.SetArgs(append(strings.Fields(command), "--socket", n.Socket()))
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(w.Context())
	if exit, ok := errors.AsType[term.Exit](err); ok {
		code, err = exit.Code, exit.Err
	} else if err != nil {
		code = term.Error
	}
	if err != nil {
		fmt.Fprintln(&out, err)
	}
	return out.String(), code
}

// must runs a command that must succeed.
func (w world) must(n *nodetest.Node, command string) string {
	w.t.Helper()
	said, code := w.run(n, command)
	if code != 0 {
		w.t.Fatalf("%s: starling %s: exit code %d: %s", n.Name, command, code, said)
	}
	return said
}

// awaitOutput repeats a command until it has an exit code and prints all words. The code -1 stands for any.
func (w world) awaitOutput(n *nodetest.Node, limit time.Duration, command string, wantCode int, words ...string) {
	w.t.Helper()
	w.Await(fmt.Sprintf("%s: %s prints %q", n.Name, command, words), limit, func() error {
		said, code := w.run(n, command)
		if wantCode >= 0 && code != wantCode {
			return fmt.Errorf("exit code %d, want %d: %s", code, wantCode, said)
		}
		return hasWords(said, words...)
	})
}

// awaitFinding waits until `starling check` prints all words.
func (w world) awaitFinding(n *nodetest.Node, limit time.Duration, words ...string) {
	w.t.Helper()
	w.awaitOutput(n, limit, "check", -1, words...)
}

// awaitComplete waits until the nodes, without the excepted ones, list each other and no other member.
func (w world) awaitComplete(limit time.Duration, except ...*nodetest.Node) {
	w.t.Helper()
	members := len(w.Except(except...))
	w.Await(fmt.Sprintf("%d nodes list each other", members), limit, func() error { return w.Complete(members, except...) })
}

// awaitMetric waits until a metric of a node has a value.
func (w world) awaitMetric(n *nodetest.Node, limit time.Duration, name string, want float64) {
	w.t.Helper()
	w.Await(fmt.Sprintf("%s: %s is %v", n.Name, name, want), limit, func() error {
		if got, ok := n.Metrics()[name]; got != want {
			return fmt.Errorf("it is %v (present: %t)", got, ok)
		}
		return nil
	})
}

func hasWords(text string, words ...string) error {
	for _, word := range words {
		if !strings.Contains(text, word) {
			return fmt.Errorf("%q is missing in: %s", word, text)
		}
	}
	return nil
}

func wantWords(t *testing.T, what, text string, words ...string) {
	t.Helper()
	if err := hasWords(text, words...); err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

// oneLine replaces each run of white space by one space.
func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
