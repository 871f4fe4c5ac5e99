package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starlingmesh/starling/cmd/starling/internal/plugin"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

// eachCommand calls visit for each command of the binary and of the plugin, with the words that select it.
func eachCommand(visit func(c *cobra.Command, words []string)) {
	var walk func(c *cobra.Command, words []string)
	walk = func(c *cobra.Command, words []string) {
		visit(c, words)
		for _, sub := range c.Commands() {
			walk(sub, append(slices.Clone(words), sub.Name()))
		}
	}
	root := newRoot(new(bool))
	root.InitDefaultCompletionCmd()
	walk(root, nil)
	walk(pluginRoot(nil, new(bool)), []string{plugin.Name})
}

func wantUsageError(t *testing.T, line []string, want string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code := run(t.Context(), line, strings.NewReader(""), &stdout, &stderr)
	first, _, _ := strings.Cut(stderr.String(), "\n")
	if code != term.Usage || stdout.Len() > 0 || !strings.Contains(first, want) {
		t.Errorf("%q: exit code %d, want 2 and %q:\n%s%s", line, code, want, &stdout, &stderr)
	}
}

func TestEveryUnknownSubcommandFails(t *testing.T) {
	eachCommand(func(c *cobra.Command, words []string) {
		if !c.HasSubCommands() {
			return
		}
		for _, rest := range []string{"nonsense", "nonsense a b", "nonsense --help", "nonsense --for 1s"} {
			wantUsageError(t, slices.Concat(words, strings.Fields(rest)), `unknown command "nonsense"`)
		}
	})
}

func TestACommandOfASimilarToolSuggestsOurs(t *testing.T) {
	for typed, meant := range map[string]string{
		"start": "agent", "join": "agent", "query": "multicall", "broadcast": "abcast", "watch": "events",
		"health": "check",
	} {
		want := `did you mean "` + meant + `"?`
		wantUsageError(t, []string{typed, "x"}, want)
		if meant != "agent" {
			wantUsageError(t, []string{plugin.Name, typed}, want)
		}
	}
}

func TestEveryCommandNamesItsMissingArgument(t *testing.T) {
	eachCommand(func(c *cobra.Command, words []string) {
		for _, name := range strings.Fields(c.Use)[1:] {
			if name != "--" && !strings.ContainsAny(name, "[]") {
				wantUsageError(t, words, strings.TrimSuffix(name, "..."))
			}
		}
	})
}

// A flag of a command would hide the flag of kubectl with its name, and would not reach the sidecar.
func TestNoCommandOfThePluginHasAFlagOfKubectl(t *testing.T) {
	eachCommand(func(c *cobra.Command, words []string) {
		if len(words) < 2 || words[0] != plugin.Name {
			return
		}
		c.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) {
			if c.Flag(f.Name) != f || f.Shorthand != "" && c.LocalFlags().ShorthandLookup(f.Shorthand) != nil {
				t.Errorf("%q has a flag like --%s", words, f.Name)
			}
		})
	})
}

func TestThePluginHasEachCommandThatAHintNames(t *testing.T) {
	hint, hints := regexp.MustCompile("\"[^\"\n]*`starling [^\n]*"), 0
	command := regexp.MustCompile("`starling ([a-z ]+)")
	for _, dir := range []string{"../../node", "../../node/*", "../../rpc/api", "../../rpc"} {
		files, _ := filepath.Glob(dir + "/*.go")
		for _, file := range files {
			if filepath.Base(filepath.Dir(file)) == "config" {
				continue // its texts describe the file, and name commands that run without a sidecar
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range command.FindAllSubmatch(bytes.Join(hint.FindAll(text, -1), nil), -1) {
				hints++
				words := strings.Fields(string(m[1]))
				if _, err := term.Prepare(pluginRoot(words, new(bool)), words); err != nil {
					t.Errorf("%s: %v", file, err)
				}
			}
		}
	}
	if hints < 20 {
		t.Errorf("found only %d hints", hints)
	}
}
