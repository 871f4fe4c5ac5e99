package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Ping is `starling ping`.
func Ping() *cobra.Command {
	c := &cobra.Command{
		Use:     "ping [NODE...]",
		Short:   "Check that sidecars reply, and measure the round-trip time",
		Long:    "Sends a request to every sidecar, or to the given nodes, and prints one result for each. The sidecars\nreply themselves, so it works without applications. The exit code is 0 if every node replied, 3 if\nsome did, and 4 if none did.",
		Example: "  starling ping\n  starling ping cart-0 cart-1 --count 5",
	}
	r := &starlingv1.MulticallRequest{Method: api.PingMethod}
	connect := socketFlag(c)
	term.DurationFlag(c, &r.Timeout, "timeout", "2s", "how long to wait for the replies to one round of pings")
	count := c.Flags().Int("count", 1, "`number` of rounds; the first one that fails decides the exit code")
	every := c.Flags().Duration("every", time.Second, "interval between two rounds")
	output := term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, nodes []string) error {
		r.Targets = &starlingv1.Selector{Nodes: nodes}
		sidecar, err := connect()
		if err != nil {
			return err
		}
		ticks := time.Tick(max(*every, time.Millisecond))
		var code error
		for round := 1; ; round++ {
			response, err := sidecar.Multicall(c.Context(), r)
			if err != nil {
				return err
			}
			code = cmp.Or(code, printResponse(c.OutOrStdout(), *output, response, goal{}))
			if round >= *count || term.WriteError(c.OutOrStdout()) != nil {
				return code
			}
			fmt.Fprintln(c.OutOrStdout())
			select {
			case <-c.Context().Done():
				return c.Context().Err()
			case <-ticks:
			}
		}
	}
	return c
}
