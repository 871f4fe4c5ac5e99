package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/overlay/keys"
)

func newKeygen() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen",
		Short: "Generate a pre-shared key",
		Long: `Prints a random 256-bit key for security.key in the configuration. Every process that has the key
can join the cluster, so treat it as a secret.

To replace the key without downtime, change the configuration in three steps. Running sidecars read it
again. Finish each step on all nodes before you begin the next one; "starling check" shows how many
members use and accept each key:

  1. Set security.accept_key to the new key.
  2. Exchange the two: security.key is the new key, security.accept_key is the old key.
  3. Remove security.accept_key.`,
		Example: "  umask 077; starling keygen > /etc/starling/key   # security: {key: file:/etc/starling/key}",
		Args:    term.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			fmt.Fprintln(c.OutOrStdout(), newKey())
			return nil
		},
	}
}

// newKey returns a new pre-shared key in the form that the configuration requires.
func newKey() string { return keys.New().Reveal() }
