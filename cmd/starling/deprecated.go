package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/config"
)

// deprecatedFlags lists the flags of earlier releases. They work with a warning, and the help does not show them.
var deprecatedFlags = []struct {
	command      []string
	flag, advice string
	add          func(c *cobra.Command, flag string)
}{
	{[]string{"cast"}, "timeout", "a cast does not wait for the node; to wait, use `starling call --timeout`", addCastTimeout},
	{[]string{"config", "init"}, "full", "use `starling config explain` to list all keys", addInitFull},
}

// addDeprecatedFlags adds the deprecated flags to the commands below root.
func addDeprecatedFlags(root *cobra.Command) {
	for _, old := range deprecatedFlags {
		c, _, err := root.Find(old.command)
		if err != nil {
			panic(err) // the table is wrong
		}
		old.add(c, old.flag)
		c.Flags().Lookup(old.flag).Hidden = true
		run := c.RunE
		c.RunE = func(c *cobra.Command, args []string) error {
			if c.Flags().Changed(old.flag) {
				fmt.Fprintf(c.ErrOrStderr(), "warning: --%s is deprecated; %s\n", old.flag, old.advice)
			}
			return run(c, args)
		}
	}
}

// addCastTimeout adds a flag that limits the time until the local sidecar has accepted the message.
func addCastTimeout(c *cobra.Command, flag string) {
	var text string
	term.DurationFlag(c, &text, flag, "", "")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if timeout, err := time.ParseDuration(text); err == nil {
			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()
			c.SetContext(ctx)
		}
		return run(c, args)
	}
}

// addInitFull adds a flag that prints every key with its default, and no pre-shared key.
func addInitFull(c *cobra.Command, flag string) {
	full := c.Flags().Bool(flag, false, "")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if !*full {
			return run(c, args)
		}
		defaults := config.Default()
		_, err := fmt.Fprint(c.OutOrStdout(), defaults.Redacted())
		return err
	}
}
