package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Drain is `starling drain`.
func Drain() *cobra.Command {
	c := &cobra.Command{
		Use:   "drain",
		Short: "Stop accepting new calls on the local node",
		Long: `Makes the local sidecar reject new calls to its applications and notifies the other members. Use it
before you stop an application that other nodes call. Running calls continue, and the applications can
still call other nodes. The node remains a member of the cluster.

With --terminating, the node accepts calls for as long as its applications serve them, because they still
serve users. Calls by key go to other nodes, and calls no longer fail when its applications have exited. The Helm
chart runs this when a pod terminates.

The command returns immediately, and prints how many calls and casts are still running or queued.
With --wait, it returns once all applications have disconnected and all requests to routes have finished.
With --terminating, a node with routes always waits for the full duration.`,
		Example: "  starling drain\n  starling drain --wait 20s   # wait up to 20 seconds for the applications to disconnect\n  starling drain --undo       # accept calls again",
		Args:    term.NoArgs,
	}
	connect := adminFlags(c)
	r := &starlingv1.DrainRequest{}
	c.Flags().BoolVar(&r.Undo, "undo", false, "accept calls again")
	c.Flags().BoolVar(&r.Terminating, "terminating", false, "report that the instance stops, but accept calls until its applications exit")
	wait := c.Flags().Duration("wait", 0, "wait for the applications to disconnect, at most this long")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if r.GetUndo() && *wait > 0 {
			return term.Usagef("--undo and --wait cannot be used together")
		}
		if r.GetUndo() && r.GetTerminating() {
			return term.Usagef("--undo and --terminating cannot be used together")
		}
		admin, err := connect(c.Context())
		if err != nil {
			return err
		}
		response, err := admin.Drain(c.Context(), r)
		switch {
		case err != nil:
			return err
		case r.GetUndo():
			fmt.Fprintln(c.OutOrStdout(), "the node accepts calls again")
			return nil
		}
		effect := "the node rejects new calls"
		if r.GetTerminating() {
			effect = "the node is terminating"
		}
		open := human.Count(response.GetOpen(), "call is", "calls are") + " still running"
		if response.GetOpen() > 0 {
			open += " or waiting"
		}
		term.Fprintf(c.OutOrStdout(), "%s; %s\n", effect, open)
		if *wait <= 0 {
			return nil
		}
		sidecar, err := Find(c.Context(), c.Flag("socket").Value.String())
		if err != nil {
			return err
		}
		return awaitDisconnected(c.Context(), c.OutOrStdout(), sidecar, *wait, r.GetTerminating())
	}
	return c
}

// applicationsInterval is the time between two checks for connected applications.
const applicationsInterval = 100 * time.Millisecond

// awaitDisconnected waits until no application is connected. A timeout is not an error, because the applications will be stopped anyway.
func awaitDisconnected(ctx context.Context, w io.Writer, sidecar API, timeout time.Duration, terminates bool) error {
	ticks := time.Tick(applicationsInterval)
	for expired := time.After(timeout); ; {
		s, err := sidecar.GetStatus(ctx, &starlingv1.GetStatusRequest{})
		if err != nil {
			return err
		}
		// A route never disconnects. While the instance terminates, its application needs the sidecar until it exits.
		// A closed port does not show that, because servers finish their requests afterwards.
		isActive := func(a *starlingv1.Application) bool { return !forward.IsRoute(a) || a.GetOpen()+a.GetQueued() > 0 }
		mayServe := terminates && len(s.GetApplications()) > 0
		if !mayServe && !slices.ContainsFunc(s.GetApplications(), isActive) {
			fmt.Fprintln(w, "all applications have disconnected")
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-expired:
			term.Fprintf(w, "timeout after %v: applications are still connected\n", timeout)
			return nil
		case <-ticks:
		}
	}
}
