// Command starling is the sidecar, and the commands to configure, observe and debug it. This package has what belongs to the
// process: signals, the limits of CPUs and memory, and the list of discovery strategies. Package node has the sidecar itself.
package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/strategies"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/plugin"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

func init() { config.Kinds = strategies.Kinds() } //nolint:gochecknoinits // before the first use of the configuration, also in tests

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals...)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process immediately
	args := os.Args[1:]
	if filepath.Base(os.Args[0]) == plugin.Name {
		args = append([]string{plugin.Name}, args...)
	}
	os.Exit(run(ctx, args, os.Stdin, os.Stdout, os.Stderr))
}

// run executes a command line and returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ran := false
	isPlugin := len(args) > 0 && args[0] == plugin.Name
	if isPlugin {
		args = args[1:]
	}
	if len(args) > 0 && args[0] == "--version" {
		args = append([]string{"version"}, args[1:]...)
	}
	var root *cobra.Command
	if isPlugin {
		root = pluginRoot(args, &ran)
	} else {
		root = rootFor(args, &ran)
	}
	root.SetArgs(args)
	root.SetIn(stdin)
	stdout = term.Checked(stdout)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := term.Prepare(root, args)
	if err == nil {
		cmd, err = root.ExecuteContextC(ctx)
	}
	if ran {
		ctx = cmd.Context() // SIGHUP ends it too
	}
	if ctx.Err() == nil {
		err = withLostOutput(err, term.WriteError(stdout))
	}
	var end term.Exit
	switch {
	case err == nil:
		return term.OK
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return term.Interrupted
	case errors.As(err, &end):
		if end.Err != nil {
			term.Fprintf(stderr, "starling: %v\n", end.Err)
		}
		if end.Code == term.NoAgent && !isPlugin {
			cli.SuggestDev(ctx, stderr)
		}
		return end.Code
	case !ran: // an error of cobra: an unknown command or flag, or a missing argument
		term.Fprintf(stderr, "starling: %v\nUsage: %s\nRun `%s --help` for details.\n", err, cmd.UseLine(), cmd.CommandPath())
		return term.Usage
	default:
		term.Fprintf(stderr, "starling: %v\n", err)
		return term.Error
	}
}

// withLostOutput adds the error of standard output to that of a command. A command that has failed keeps its exit code.
func withLostOutput(err, lost error) error {
	if lost == nil || errors.Is(err, lost) {
		return err
	}
	end, hasCode := errors.AsType[term.Exit](err)
	if !hasCode {
		end.Err = err
	}
	return term.Exit{Code: cmp.Or(end.Code, term.Error), Err: errors.Join(end.Err, lost)}
}
