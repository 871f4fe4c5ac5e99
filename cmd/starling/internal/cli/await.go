package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Await is `starling await`.
func Await() *cobra.Command {
	c := &cobra.Command{
		Use:   "await [COUNT]",
		Short: "Wait until the cluster has a number of members",
		Long: `Waits until the local sidecar knows COUNT members that are alive, including itself. Without COUNT, it
waits for the number of members that the discovery sources list. The other flags select which members
count. If the sidecar is not running yet, the command waits for it as well.

The exit code is 1 if the timeout expires first.`,
		Example: "  starling await 5 --timeout 1m\n  starling await 3 --serving cache.get && ./start",
		Args:    cobra.MaximumNArgs(1),
	}
	r := &starlingv1.AwaitPeersRequest{Select: &starlingv1.Selector{}}
	socket := c.Flags().String("socket", "", socketHelp)
	selectorFlags(c, r.Select)
	var timeout string
	term.DurationFlag(c, &timeout, "timeout", "30s", "how long to wait")
	term.DurationFlag(c, &r.StableFor, "stable-for", "", "also wait until the member list has not changed for this long")
	c.RunE = func(c *cobra.Command, args []string) error {
		warnOfEmptyNodes(c)
		if len(args) > 0 {
			count, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil || count < 1 {
				return term.Usagef("invalid COUNT %q: must be a number of at least 1", args[0])
			}
			r.Count = uint32(count)
		}
		limit, err := time.ParseDuration(timeout)
		if err != nil {
			return err
		}
		end := time.Now().Add(limit)
		ctx, cancel := context.WithDeadline(c.Context(), end)
		defer cancel()
		sidecar, err := client.Dial(ctx, client.Options{
			Socket: *socket, Application: "starling await", Wait: true, Log: notices(c.ErrOrStderr()),
		})
		if err != nil {
			return dialError(err)
		}
		defer func() { _ = sidecar.Close() }() // never fails
		r.Timeout = max(time.Until(end), time.Millisecond).String()
		p, err := Connect(sidecar.Socket()).AwaitPeers(c.Context(), r)
		switch {
		case err != nil:
			return err
		case p.GetWanted() == 0:
			return fmt.Errorf("timeout after %v: discovery does not know how many members there are; specify COUNT", limit)
		case !p.GetSatisfied():
			return fmt.Errorf("timeout after %v: %d of %d members are alive", limit, p.GetAlive(), p.GetWanted())
		}
		term.Fprintf(c.OutOrStdout(), "%d of %d members are alive\n", p.GetAlive(), p.GetWanted())
		return nil
	}
	return c
}
