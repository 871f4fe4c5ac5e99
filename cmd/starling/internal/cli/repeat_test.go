package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAShellReadsAQuotedWordAsItsText(t *testing.T) {
	for _, text := range []string{
		"", "a", "=a", "a b", "it's", `"$(id)"; *`, "~", "a\nb\n", "-\x1b[2J%s\\\n", "\xff\u202e",
	} {
		word := shellWord(text)
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+word).Output()
		if err != nil || string(got) != "["+text+"]" || term.Lines(word) != word {
			t.Errorf("%q is quoted as %s, which the shell reads as %q: %v", text, word, got, err)
		}
	}
}

func TestTheHintForAnInstanceOfAnotherClusterHasItsRemedy(t *testing.T) {
	var hint strings.Builder
	c := &cobra.Command{}
	c.SetErr(&hint)
	r := newRepetition(c, []string{"cache.clear"})
	r.add(&starlingv1.NodeVerdict{Name: "a", NodeId: "1", Executed: "yes"})
	r.add(&starlingv1.NodeVerdict{Name: "10.0.0.2:7827", Executed: "no", Cause: "other_cluster"})
	r.print(c)
	if want := "not in the cluster: 10.0.0.2:7827; " + health.OtherClusterFix + "\n"; hint.String() != want {
		t.Errorf("the hint is %q", &hint)
	}
}
