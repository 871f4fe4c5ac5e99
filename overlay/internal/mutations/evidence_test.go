package mutations

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A wrongEvidence is a mutation with which calls accept one kind of evidence of an instance's end without cause.
type wrongEvidence struct {
	kind, what     string
	file, old, new string
	line           string // of tests/explore/testdata/lines.txt; it then has a false success
}

var evidence = []wrongEvidence{
	{
		"announced end", "the stop of a sidecar ends an application that serves", "rpc/instances/fold.go",
		"(witness != i.Member || !i.condition().HasEnded())", "witness != i.Member",
		"seeds agent 3 1 0s often: side-stop 2 15s",
	},
	{
		"drain", "a drain counts after its undo", "rpc/instances/local.go",
		"l.isTerminating = l.isTerminating && on", "",
		"seeds agent 3 1 0s often: announce 2 1s, undrain 2 6s, side-stop 2 15s",
	},
	{
		"forget", "an order to forget one instance ends all absent ones", "rpc/roll/keeper.go",
		"(!isNamed[e.Name] && !isNamed[e.ID.String()]) || ", "",
		"seeds agent 4 1 0s often: side-kill 2 0s, power-off 3 15s, forget 3 15s",
	},
	{
		"forget_after", "an instance expires although nobody has set the key", "rpc/instances/absent.go",
		"t.List.ForgetAfter == 0 || i.Member == nil", "i.Member == nil",
		"seeds agent 3 1 0s often: side-kill 2 1m20s",
	},
	{
		"list", "a list that has never had an instance has dropped it", "rpc/instances/withdrawn.go",
		"wasListed && isReliable && hadTime && isCovered", "(wasListed && isReliable && hadTime) || isCovered",
		"complete agent 2 1 0s often: add new 1s, side-kill new 1s",
	},
	{
		"name", "a successor by name ends an instance without being asked", "rpc/instances/judge.go",
		"id != f.Node && !f.Node.IsZero()", "false",
		"static agent 3 1 0s often: cut 0 500ms, side-stop 1 100ms, side-start 1 500ms, heal 0 6s",
	},
	{
		"address", "a new sidecar at another address is a successor", "rpc/instances/absent.go",
		"next := t.holders().SuccessorOf(m)",
		"next := slices.MaxFunc(t.members, protocol.CompareStarts)",
		"seeds agent 3 1 0s often: side-stop 2 6s, add new 15s",
	},
	{
		"samples", "DNS samples end an instance whose address they have", "rpc/instances/withdrawn.go",
		" && !isSampled[i] && !i.IsListed()", "",
		"samples agent 3 1 0s often: heal 0 1m20s, side-stop 2 1m20s",
	},
}

func (e wrongEvidence) mutation() *mutation {
	subtest := regexp.QuoteMeta(strings.ReplaceAll(e.line, " ", "_"))
	return &mutation{
		invariant: e.kind, what: e.what, file: e.file, old: e.old, new: e.new,
		by: test("tests/explore", "TestShrunkLinesHaveNoUntrueCall/"+subtest), message: "false-success: " + e.line,
	}
}

func TestEveryWrongEvidenceAppliesAndHasItsLineInCI(t *testing.T) {
	text, err := os.ReadFile(root + "/tests/explore/testdata/lines.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range evidence {
		if _, err := e.mutation().patched(); err != nil {
			t.Error(err)
		}
		if !slices.Contains(strings.Split(string(text), "\n"), e.line) {
			t.Errorf("%s: CI does not replay %s", e.kind, e.line)
		}
	}
}

func TestTheExplorerCatchesEveryWrongEvidence(t *testing.T) {
	if !*all {
		t.Skip("make soak PART=mutations tests the mutants")
	}
	for _, e := range evidence {
		if *only != "" && e.kind != *only {
			continue
		}
		t.Run(e.kind, func(t *testing.T) {
			t.Parallel()
			if _, err := e.mutation().test(filepath.Join(t.TempDir(), "mutant")); err != nil {
				t.Error(err)
			}
		})
	}
}
