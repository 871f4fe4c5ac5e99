package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// completionTimeout is how long a shell waits for the words to complete with.
const completionTimeout = time.Second

// completion is the type of function that cobra calls to complete a word.
type completion = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective)

// completeArgs completes the first arguments of a command, each from its own list.
func completeArgs(lists ...func([]*starlingv1.Member) []string) completion {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(lists) {
			return nil, cobra.ShellCompDirectiveDefault // file names, for @FILE
		}
		return lists[len(args)](listMembers(c)), cobra.ShellCompDirectiveNoFileComp
	}
}

func completeFlag(c *cobra.Command, flag string, list func([]*starlingv1.Member) []string) {
	err := c.RegisterFlagCompletionFunc(flag, func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return list(listMembers(c)), cobra.ShellCompDirectiveNoFileComp
	})
	if err != nil {
		panic(err) // the flag does not exist
	}
}

// listMembers returns no members if there is no sidecar.
func listMembers(c *cobra.Command) []*starlingv1.Member {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	flag, _ := c.Flags().GetString("socket") // empty if the command has no such flag
	socket, err := client.FindSocket(ctx, flag)
	if err != nil {
		return nil
	}
	r, _ := Connect(socket).ListMembers(ctx, &starlingv1.ListMembersRequest{}) // without a response there is nothing to complete with
	return r.GetMembers()
}

func nodeNames(members []*starlingv1.Member) []string {
	names := make([]string, 0, len(members))
	for _, m := range members {
		names = append(names, m.GetName())
	}
	return names
}

func methodNames(members []*starlingv1.Member) []string {
	var names []string
	for _, m := range members {
		names = append(names, m.GetHandlers()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
