package term

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A FlagGroup is a section in the help of a command with many flags.
type FlagGroup struct {
	Title string
	Names []string
}

// GroupFlags makes the help of a command list its flags in groups. Flags that no group names come last.
func GroupFlags(c *cobra.Command, groups []FlagGroup) {
	c.SetUsageFunc(func(c *cobra.Command) error {
		w := c.OutOrStderr()
		fmt.Fprintf(w, "Usage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), c.Example)
		section := func(title string, flags *pflag.FlagSet) {
			if flags.HasAvailableFlags() {
				fmt.Fprintf(w, "\n%s:\n%s", title, flags.FlagUsages())
			}
		}
		isGrouped := map[string]bool{}
		for _, group := range groups {
			flags := &pflag.FlagSet{}
			for _, name := range group.Names {
				if f := c.LocalFlags().Lookup(name); f != nil { // `kubectl starling` removes some
					flags.AddFlag(f)
					isGrouped[name] = true
				}
			}
			section(group.Title, flags)
		}
		others := &pflag.FlagSet{}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !isGrouped[f.Name] {
				others.AddFlag(f)
			}
		})
		section("Other Flags", others)
		section("Global Flags", c.InheritedFlags())
		return nil
	})
}
