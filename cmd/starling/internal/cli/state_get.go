package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/life"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func stateGet() *cobra.Command {
	c := &cobra.Command{Use: "get BUCKET KEY", Short: "Print the value of a key", Args: cobra.ExactArgs(2)}
	c.Long = c.Short + `. If the key does not exist, the exit code is 1.

With the policies owned and siblings, a key can have several values. Then the command prints the first one, which is the
same on all nodes. "starling state list BUCKET KEY" and --output json show all values.`
	c.Example = "  mode=$(starling state get flags dark-mode)"
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (*starlingv1.ListEntriesResponse, error) {
		if args[1] == "" {
			return nil, term.Usagef("the key must not be empty")
		}
		r, err := sidecar.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: args[0], Key: args[1]})
		if err == nil && len(r.GetEntries()) == 0 {
			err = fmt.Errorf("bucket %q has no key %q", args[0], args[1])
			if !life.IsPartition(r.GetIncomplete()) {
				err = cmp.Or(incomplete(r), err)
			}
		}
		return r, err
	}, func(w io.Writer, r *starlingv1.ListEntriesResponse) {
		value := string(r.GetEntries()[0].GetValue().GetData())
		if term.IsTerminal(w) {
			value = term.Lines(value)
		}
		fmt.Fprintln(w, value)
		if n := len(r.GetEntries()); n > 1 {
			fmt.Fprintf(c.ErrOrStderr(), "The key has %d values. \"starling state list\" shows all of them.\n", n)
		}
	})
}
