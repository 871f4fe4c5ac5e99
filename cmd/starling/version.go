package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/starlingmesh/starling/node"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

func newVersion() *cobra.Command {
	c := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Long:  `Prints the version of this binary. "starling --version" does the same.`,
		Args:  term.NoArgs,
	}
	output := term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *output == "json" {
			return term.WriteJSON(c.OutOrStdout(), "version", map[string]string{"version": version(), "go": runtime.Version()})
		}
		fmt.Fprintf(c.OutOrStdout(), "starling %s (%s)\n", version(), runtime.Version())
		return nil
	}
	return c
}

// release is the version of a released program. release/build sets it with the linker.
var release string

// version returns the version of the release or, if the program was built with `go install`, of the module.
func version() string { return cmp.Or(release, node.Version()) }
