package plugin

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/client-go/tools/remotecommand"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// siblingContext is the name of the flag --context of `state put`, because --context selects the Kubernetes cluster.
const siblingContext = "sibling-context"

// makeRemote makes a command and its subcommands run in a sidecar. They keep their help, arguments and flags.
func (p *plugin) makeRemote(c *cobra.Command) {
	flags := c.Flags()
	c.ResetFlags()
	for _, sub := range c.Commands() {
		p.makeRemote(sub)
	}
	if c.HasSubCommands() {
		return
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "context" {
			f.Name = siblingContext
		}
		// Kubernetes does not end a command whose connection is lost, so --hold could keep its entry forever.
		if !slices.Contains([]string{"socket", "admin-socket", "hold"}, f.Name) {
			c.Flags().AddFlag(f)
		}
	})
	p.podFlag(c)
	if needsPod(c) {
		c.Flag("pod").Usage = "`name` of the pod whose sidecar runs the command; required"
	}
	if c.Args == nil { // so that a missing argument is reported before the plugin connects
		c.Args = cobra.ArbitraryArgs
	}
	c.RunE = p.runRemote
}

// needsPod reports whether a command changes only one sidecar, so that the plugin must not choose it.
func needsPod(c *cobra.Command) bool {
	return c.Name() == "drain" || c.HasParent() && c.Parent().Name() == "fault"
}

// remoteLine returns the command line for the sidecar, and its standard input if the command reads a file.
func (p *plugin) remoteLine(c *cobra.Command, args []string) (line []string, stdin io.Reader, err error) {
	for parent := c; parent.HasParent(); parent = parent.Parent() {
		line = slices.Insert(line, 0, parent.Name())
	}
	err = c.Flags().ParseAll(p.line, func(f *pflag.Flag, value string) error {
		switch {
		case f.Name == siblingContext:
			line = append(line, "--context="+value)
		case f.Name != "pod" && c.Root().PersistentFlags().Lookup(f.Name) == nil:
			line = append(line, "--"+f.Name+"="+value)
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	line = append(line, "--")
	names, _ := term.Arguments(c)
	for i, arg := range args {
		name := names[min(i, len(names)-1)]
		file, marked := strings.CutPrefix(arg, "@")
		switch {
		case name == "PAYLOAD" && marked:
			stdin, err = readInput(c, file)
			arg = "@-"
		case name == "FILE":
			stdin, err = readInput(c, arg)
			arg = "/dev/stdin"
		}
		line = append(line, arg)
	}
	return line, stdin, err
}

// readInput reads a file of this machine before the command begins, so that an error cannot send a part of it.
func readInput(c *cobra.Command, file string) (io.Reader, error) {
	data, err := cli.ReadInput(c, file, userfile.ManifestsMax)
	return bytes.NewReader(data), err
}

func (p *plugin) runRemote(c *cobra.Command, args []string) error {
	if p.pod == "" && needsPod(c) {
		return term.Usagef("this command concerns one sidecar; select it with --pod")
	}
	line, stdin, err := p.remoteLine(c, args)
	if err != nil {
		return err
	}
	n, pod, err := p.connectToPod(c.Context())
	if err != nil {
		return err
	}
	if stdin == nil {
		terminal, err := term.OpenRaw(c.InOrStdin(), c.OutOrStdout())
		if err != nil {
			return err
		}
		if terminal != nil {
			defer func() { _ = terminal.Close() }() // there is no other terminal for an error
			return n.execOnTerminal(c.Context(), pod, line, terminal)
		}
	}
	streams := remotecommand.StreamOptions{Stdin: stdin, Stdout: c.OutOrStdout(), Stderr: c.ErrOrStderr()}
	return n.exec(c.Context(), pod, line, streams)
}

func (p *plugin) debug() *cobra.Command {
	c := &cobra.Command{
		Use:   "debug",
		Short: "Write the state of a sidecar to an archive on this machine",
		Long: `Writes an archive with the status, members, metrics, recent log lines, profiles and configuration of one
sidecar. It contains no keys, passwords, tokens or payloads.`,
		Example: "  kubectl starling debug --pod cart-0",
		Args:    term.NoArgs,
	}
	p.podFlag(c)
	cpu := c.Flags().Duration("cpu", 5*time.Second, "duration of the CPU profile, at most 1m (0: none)")
	output := c.Flags().StringP("output", "o", "",
		"write the archive to this `file`; \"-\" is standard output (default starling-debug-POD-TIME.tar.gz)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *output == "-" && term.IsTerminal(c.OutOrStdout()) {
			return term.Usagef("the archive is binary data; redirect standard output to a file, or use -o FILE")
		}
		n, pod, err := p.connectToPod(c.Context())
		if err != nil {
			return err
		}
		archive, err := n.output(c.Context(), pod, "debug", "--output=-", "--cpu="+cpu.String())
		if err != nil {
			return err
		}
		if !isWholeArchive(archive) {
			return fmt.Errorf("the archive from the pod %s is incomplete; try again", pod)
		}
		if *output == "-" {
			_, err = c.OutOrStdout().Write(archive)
			return err
		}
		name := cmp.Or(*output, "starling-debug-"+pod+time.Now().UTC().Format("-20060102T150405Z.tar.gz"))
		file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return fmt.Errorf("create the archive: %w; select another file with -o FILE", err)
		}
		_, err = file.Write(archive)
		if err = errors.Join(err, file.Close()); err != nil {
			return fmt.Errorf("write the archive: %w", err)
		}
		term.Fprintf(c.ErrOrStderr(), "wrote %s; its README.txt lists the files, and those that are missing\n", name)
		return nil
	}
	return c
}

// isWholeArchive verifies the checksum at the end. A command's success does not prove that its output has arrived: an
// API server that translates WebSockets also reports one when it loses its connection to the node.
func isWholeArchive(archive []byte) bool {
	content, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return false
	}
	_, err = io.Copy(io.Discard, content) //nolint:gosec // it keeps nothing
	return err == nil
}
