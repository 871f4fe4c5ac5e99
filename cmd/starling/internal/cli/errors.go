package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/api"
)

// Errors is `starling errors`.
func Errors() *cobra.Command {
	c := &cobra.Command{
		Use:     "errors [CODE]",
		Short:   "Explain an error code or a verdict",
		Long:    "Explains an error code, such as PAYLOAD_TOO_LARGE, or the verdict of a call, such as handler_gone, and what\nto do about it. Without CODE, it lists all error codes and verdicts.",
		Example: "  starling errors\n  starling errors PAYLOAD_TOO_LARGE\n  starling errors handler_gone",
		Args:    cobra.MaximumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			var names []string
			for _, r := range api.Reasons() {
				names = append(names, string(r.Reason))
			}
			for _, v := range api.ExplainedVerdicts() {
				names = append(names, v.Verdict)
			}
			return names, cobra.ShellCompDirectiveNoFileComp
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
		e, ok := api.Explain(api.Reason(strings.ToUpper(word)))
		if !ok {
			return term.Usagef("unknown error code or verdict %q; run `starling errors` to list them", args[0])
		}
		fmt.Fprintf(c.OutOrStdout(), "%s\n\nMeaning: %s\nRemedy:  %s\n", e.Reason, e.Means, e.Do)
		return nil
	}
	return c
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
}
