package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// debugTime is how long the sidecar may take to collect its files, in addition to the duration of the CPU profile.
const debugTime = 10 * time.Second

// Debug is `starling debug`. version is that of the command. readConfig returns the configuration in a file without secrets.
func Debug(version string, readConfig func(file string) (string, error)) *cobra.Command {
	c := &cobra.Command{
		Use:   "debug",
		Short: "Write the state of the local sidecar to an archive, for a bug report or an incident",
		Long: `Writes an archive with the status, members, discovery sources, faults, metrics, recent log lines, profiles,
limits and configuration of the local sidecar. The file README.txt in the archive explains the others.

The archive contains no keys, passwords, tokens or payloads. It contains names and addresses of nodes, and error
messages.

If the sidecar does not run or does not respond, the archive contains what is available without it, and the
command lists what is missing. The command needs access to the admin socket.`,
		Example: "  starling debug\n  starling debug --cpu 30s -o incident.tar.gz\n  kubectl exec POD -c starling -- starling debug -o - > debug.tar.gz",
		Args:    term.NoArgs,
	}
	socket := c.Flags().String("socket", "", socketHelp)
	admin := c.Flags().String("admin-socket", "", adminSocketHelp)
	config := c.Flags().StringP("config", "c", "/etc/starling/config.yaml", "configuration `file` to read if the sidecar does not respond")
	cpu := c.Flags().Duration("cpu", 5*time.Second, "duration of the CPU profile, at most 1m (0: none)")
	output := c.Flags().StringP("output", "o", "", "write the archive to this `file`; \"-\" is standard output (default starling-debug-NAME-TIME.tar.gz)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *cpu < 0 || *cpu > time.Minute {
			return term.Usagef("invalid duration %v for --cpu: use 0s to 1m", *cpu)
		}
		if *output == "-" && term.IsTerminal(c.OutOrStdout()) {
			return term.Usagef("the archive is binary data; redirect standard output to a file, or use -o FILE")
		}
		path, err := findAdminSocket(c.Context(), *admin, *socket)
		var files []*starlingv1.DebugFile
		if err == nil {
			files, err = askForFiles(c.Context(), path, *cpu)
		}
		if err != nil {
			text, unread := term.AwaitInput(c.Context(), func() (string, error) { return readConfig(*config) })
			files = append(files, newDebugFile("log.txt, metrics.txt and the other files of the sidecar", "", nil, err),
				newDebugFile("config.yaml", "configuration file "+*config+", without secrets", []byte(text), unread))
		}
		if c.Context().Err() != nil {
			return c.Context().Err()
		}
		pid, of := processAt(path), "the sidecar's process"
		if pid == 0 {
			of = "this command, because the process of the sidecar is not known,"
		}
		files = append(files, runCheck(c.Context(), version, *socket),
			newDebugFile("system.txt", "state and limits of "+of+" and of the machine", describeSystem(os.DirFS("/"), pid), nil))
		return writeArchive(c, *output, version, files)
	}
	return c
}

func newDebugFile(name, description string, data []byte, err error) *starlingv1.DebugFile {
	f := &starlingv1.DebugFile{Name: name, Description: description, Data: data}
	if err != nil {
		f.Error = err.Error()
	}
	return f
}

// askForFiles requests the files that only the sidecar has.
func askForFiles(ctx context.Context, admin string, cpu time.Duration) ([]*starlingv1.DebugFile, error) {
	r := &starlingv1.DebugRequest{Timeout: (debugTime + cpu).String()}
	if cpu > 0 {
		r.Cpu = cpu.String()
	}
	response, err := ConnectAdmin(admin).Debug(ctx, r)
	return response.GetFiles(), err
}

// runCheck returns the results of `starling check`, apart from the discovery sources.
func runCheck(ctx context.Context, version, socket string) *starlingv1.DebugFile {
	var text bytes.Buffer
	found, err := client.FindSocket(ctx, socket)
	if err == nil {
		var findings []*starlingv1.Finding
		if findings, err = checkNode(ctx, Connect(found), version, 0); err == nil {
			printFindingsTable(&text, findings)
		}
	}
	return newDebugFile("check.txt", "results of `starling check`", text.Bytes(), err)
}

// unsafe matches characters that a file name should not have.
var unsafe = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// writeArchive writes the archive to a new file or to standard output.
func writeArchive(c *cobra.Command, output, version string, files []*starlingv1.DebugFile) error {
	var status struct{ Self struct{ Name string } }
	for _, f := range files {
		if f.GetName() == "status.json" {
			_ = json.Unmarshal(f.GetData(), &status) // without a name, that of the machine is used
		}
	}
	if status.Self.Name == "" {
		status.Self.Name, _ = os.Hostname()
	}
	now := time.Now()
	name := "starling-debug-" + unsafe.ReplaceAllString(status.Self.Name, "_") + now.UTC().Format("-20060102T150405Z")
	w, place := c.OutOrStdout(), "standard output"
	if output != "-" {
		place = cmp.Or(output, name+".tar.gz")
		file, err := os.OpenFile(place, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return fmt.Errorf("create the archive: %w; select another file with -o FILE, or standard output with -o -", err)
		}
		defer func() { _ = file.Close() }() // after an error; otherwise it is closed below
		w = file
	}
	if err := packArchive(w, name, version, now, files); err != nil {
		return err
	}
	if file, ok := w.(*os.File); ok && output != "-" {
		if err := file.Close(); err != nil {
			return fmt.Errorf("write the archive: %w", err)
		}
	}
	missing := missingFiles(files)
	term.Fprintf(c.ErrOrStderr(), "wrote %d files to %s\n", 1+len(files)-len(missing), place) // with README.txt
	for _, m := range missing {
		term.Fprintf(c.ErrOrStderr(), "missing: %s\n", m)
	}
	return nil
}
