package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/api"
)

// Errors is `starling errors`.
func Errors() *cobra.Command {
	c := &cobra.Command{
		Use:   "errors [CODE]",
		Short: "Explain an error code or a verdict",
		Long: `Explains an error code, such as PAYLOAD_TOO_LARGE, or a word in the result of a call, such as the verdict
handler_gone or "maybe", and what to do about it. Without CODE, it lists all of them.`,
		Example: "  starling errors\n  starling errors PAYLOAD_TOO_LARGE\n  starling errors handler_gone\n" +
			"  starling errors maybe",
		Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return explainedWords(), cobra.ShellCompDirectiveNoFileComp
		},
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			listErrors(c.OutOrStdout())
			return nil
		}
		word := strings.ToLower(args[0])
		for _, v := range api.ExplainedVerdicts() {
			if v.Verdict == word {
				fmt.Fprintf(c.OutOrStdout(), "%s\n\nMeaning:  %s\nExecuted: %s\nRemedy:   %s\n", v.Verdict, v.Means, v.Executed, v.Do)
				return nil
			}
		}
		for _, r := range resultWords {
			if r.word == strings.NewReplacer("-", "_", " ", "_").Replace(word) { // a table prints "left out"
				fmt.Fprintf(c.OutOrStdout(), "%s: %s\n\nMeaning: %s\nRemedy:  %s\n", r.column, r.word, r.means, r.do)
				return nil
			}
		}
		e, ok := api.Explain(api.Reason(strings.ToUpper(word)))
		if !ok {
			return unknownWord(args[0])
		}
		fmt.Fprintf(c.OutOrStdout(), "%s\n\nMeaning: %s\nRemedy:  %s\n", e.Reason, e.Means, e.Do)
		return nil
	}
	return c
}

// resultWords explains the columns EXECUTED and STAGE of a result, and the marks that do not affect the outcome.
var resultWords = []struct{ column, word, means, do string }{
	{"executed", "yes", "The handler ran.", "See the verdict for how it ended. A retry runs it again."},
	{"executed", "no", "The handler did not run, and will not run later.", "Retry if you want. That is safe."},
	{
		"executed", "maybe", "The request was sent, but no reply arrived. The handler may have run, or may still run.",
		"Retry only if the handler can safely run twice. The verdict names the cause, and the stage the progress.",
	},
	{"stage", "not_sent", "The request did not leave the caller's node.", seeVerdict},
	{"stage", "sent", "The request was sent, and the node has not acknowledged it.", seeVerdict},
	{"stage", "received", "The node acknowledged the request.", seeVerdict},
	{"stage", "started", "The application received the request.", seeVerdict},
	{"stage", "finished", "The node returned its result.", seeVerdict},
	{
		"result", "excused", "The call failed on an instance that starts or stops, which does not affect the outcome.",
		"Nothing, if only serving instances matter. To make such a call fail, omit `require: serving`.",
	},
	{
		"summary", "left_out",
		"The call skipped an instance, which does not affect the outcome. It has been down for over a minute, " +
			"its sidecar restarts, or its host name has no address.",
		"Run `starling check` for the cause. To make such a call fail, use a complete list or `expect`.",
	},
}

const seeVerdict = "See the verdict. The column EXECUTED shows whether a retry is safe."

// explainedWords returns all arguments of `starling errors`.
func explainedWords() []string {
	var words []string
	for _, r := range api.Reasons() {
		words = append(words, string(r.Reason))
	}
	for _, v := range api.ExplainedVerdicts() {
		words = append(words, v.Verdict)
	}
	for _, r := range resultWords {
		words = append(words, r.word)
	}
	return words
}

func unknownWord(typed string) error {
	words := explainedWords()
	meant := cmp.Or(term.Similar(strings.ToLower(typed), words), term.Similar(strings.ToUpper(typed), words))
	if meant != "" {
		return term.Usagef("unknown error code or verdict %q; did you mean %q?", typed, meant)
	}
	return term.Usagef("unknown error code or verdict %q; run `starling errors` to list them", typed)
}

func listErrors(w io.Writer) {
	t := term.NewTable("error code", "meaning")
	for _, r := range api.Reasons() {
		t.Row(string(r.Reason), r.Means)
	}
	t.Write(w)
	fmt.Fprintln(w)
	t = term.NewTable("verdict", "executed", "meaning")
	for _, v := range api.ExplainedVerdicts() {
		t.Row(v.Verdict, v.Executed, v.Means)
	}
	t.Write(w)
	fmt.Fprintln(w)
	t = term.NewTable("column", "value", "meaning")
	for _, r := range resultWords {
		t.Row(r.column, r.word, r.means)
	}
	t.Write(w)
}
