package main

import (
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/commands"
	"github.com/starlingmesh/starling/cmd/starling/entries"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/cmd/starling/lead"
	"github.com/starlingmesh/starling/internal/inject"
	"github.com/starlingmesh/starling/internal/localcluster"
)

// newRoot returns the root command with all other commands. ran is set to true when a command begins, after its arguments were
// parsed.
func newRoot(ran *bool) *cobra.Command {
	root := &cobra.Command{
		Use:   "starling",
		Short: "Cluster membership and calls to every node, as a sidecar",
		Long: `Starling is a sidecar that runs next to each process of your application. The sidecars discover
each other and form a cluster. Each sidecar connects to a few others and knows every member.
An application can call a method on every node and gets exactly one result per node.`,
		Example: `  starling dev --nodes 5                 # start a cluster of five nodes on this machine
  starling agent -c starling.yaml        # run one sidecar
  starling members                       # list the members of the cluster
  starling multicall demo.echo hello     # call the method demo.echo on every node`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: false},
		PersistentPreRun: func(c *cobra.Command, _ []string) {
			*ran = true
			if c.Name() != "agent" && c.Name() != "run" && !signal.Ignored(syscall.SIGHUP) { // a closed terminal ends the command like Ctrl-C
				ctx, _ := signal.NotifyContext(c.Context(), syscall.SIGHUP)
				c.SetContext(ctx)
			}
		},
	}
	root.AddGroup(
		&cobra.Group{ID: groupRun, Title: "Run a sidecar, an application or a test cluster:"},
		&cobra.Group{ID: groupLook, Title: "Inspect a cluster:"},
		&cobra.Group{ID: groupAsk, Title: "Call nodes and send broadcasts:"},
		&cobra.Group{ID: groupSetUp, Title: "Configure and operate:"},
	)
	add := func(group string, list ...*cobra.Command) {
		for _, c := range list {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(groupRun, newAgent(), localcluster.Demo(newKey), localcluster.Dev(newKey), newRun(), lead.Command(), commands.Handle())
	root.AddCommand(localcluster.App())
	add(groupLook, commands.Members(), commands.Status(), commands.Top(), commands.Page(), commands.Events(), commands.Check(version(), checkSources), commands.Ping(), commands.Await(), newDiscover())
	add(groupAsk, commands.Call(), commands.Multicall(), commands.Cast(), commands.Abcast(), entries.Command())
	add(groupSetUp, newConfig(), newKeygen(), inject.Command(), commands.Errors(), commands.Drain(), commands.Fault(), commands.Debug(version(), redactedConfig), newVersion())
	addDeprecatedFlags(root)
	root.SetHelpCommandGroupID(groupSetUp)
	root.SetCompletionCommandGroupID(groupSetUp)
	usage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error { // a template would link text/template into the program
		err := usage(c)
		if c == root {
			fmt.Fprintf(c.OutOrStderr(), "\nExit codes:\n%s\n", exitCodes())
		}
		return err
	})
	return root
}

// exitCodes returns one line for each exit code.
func exitCodes() string {
	lines := make([]string, 0, len(term.Codes))
	for _, c := range term.Codes {
		lines = append(lines, fmt.Sprintf("  %3d  %s", c.Code, c.Means))
	}
	return strings.Join(lines, "\n")
}

const (
	groupRun   = "run"
	groupLook  = "look"
	groupAsk   = "ask"
	groupSetUp = "setup"
)
