// Package term has what the output of all commands has in common: tables for people, JSON for scripts, exit codes and flags.
package term

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	terminal "golang.org/x/term"
)

// The exit codes.
const (
	OK       = 0
	Error    = 1
	Usage    = 2
	Partial  = 3
	Failed   = 4
	NoAgent  = 5
	Findings = 6

	Interrupted = 130 // 128 + SIGINT, as in shells
)

// Code is an exit code and its meaning.
type Code struct {
	Code  int
	Means string
}

// Codes lists all exit codes for the help and the reference.
var Codes = []Code{
	{OK, "success"},
	{Error, "an error, described on standard error"},
	{Usage, "the command line or the configuration is invalid"},
	{Partial, "a call succeeded on some nodes and failed on others, or a result is incomplete"},
	{Failed, "a call failed on every node, or no node was selected"},
	{NoAgent, "no sidecar accepts connections on the socket"},
	{Findings, `"starling check" found a problem`},
	{Interrupted, "interrupted by Ctrl-C or SIGTERM"},
}

// Exit is an error with an exit code. If Err is nil, the command has already printed the reason.
type Exit struct {
	Code int
	Err  error
}

func (e Exit) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e Exit) Unwrap() error { return e.Err }

// Usagef returns an error about the command line.
func Usagef(format string, args ...any) error {
	return Exit{Usage, fmt.Errorf(format, args...)}
}

// JSONVersion increases when a field in the JSON of the commands changes its meaning or is removed. New fields can be added at any time.
const JSONVersion = 1

// document is what all commands print with -o json. For a response of the API, Kind is the name of the message.
type document struct {
	Version int    `json:"version"`
	Kind    string `json:"kind"`
	Data    any    `json:"data"`
}

// WriteJSON prints data for scripts.
func WriteJSON(w io.Writer, kind string, data any) error { return writeJSON(w, "  ", kind, data) }

// WriteJSONLine prints data for scripts in one line, as a part of a stream.
func WriteJSONLine(w io.Writer, kind string, data any) error { return writeJSON(w, "", kind, data) }

func writeJSON(w io.Writer, indent, kind string, data any) error {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", indent)
	if err := enc.Encode(document{JSONVersion, kind, data}); err != nil {
		return err
	}
	out := text.Bytes()
	if IsTerminal(w) {
		out = escapeJSON(out)
	}
	_, err := w.Write(out)
	return err
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := Unchecked(w).(*os.File)
	return ok && terminal.IsTerminal(int(f.Fd()))
}

// NoArgs rejects arguments of a command that takes none. The error of cobra.NoArgs calls them unknown commands.
func NoArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q", args[0])
	}
	return nil
}

// DurationFlag adds a flag for a duration greater than zero. The value is stored as text, such as "5s", which is how requests of the API
// contain durations.
func DurationFlag(c *cobra.Command, value *string, name, usual, usage string) {
	*value = usual
	c.Flags().Var((*duration)(value), name, usage)
}

type duration string

func (d *duration) Set(text string) error {
	if parsed, err := time.ParseDuration(text); err != nil || parsed <= 0 {
		return errors.New("must be a duration greater than zero, such as 500ms or 5s; the largest unit is h, so a week is 168h")
	}
	*d = duration(text)
	return nil
}

func (d *duration) String() string { return string(*d) }

// Type returns the name of the value in the help.
func (*duration) Type() string { return "duration" }

// JSONFlag is the name of the flag that stands for -o json.
const JSONFlag = "json"

// OutputFlag adds the flags -o and --json, and checks the format.
func OutputFlag(c *cobra.Command) *string {
	formats := []string{"table", "json"}
	o := c.Flags().StringP("output", "o", "table", "output `format`: table or json; --json is the same as -o json")
	c.Flags().BoolFunc(JSONFlag, "", func(value string) error {
		wanted, err := strconv.ParseBool(value)
		if wanted {
			*o = "json"
		}
		return err
	})
	c.Flags().Lookup(JSONFlag).Hidden = true
	_ = c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(formats, cobra.ShellCompDirectiveNoFileComp))
	c.PreRunE = func(*cobra.Command, []string) error {
		if !slices.Contains(formats, *o) {
			return Usagef("invalid output format %q: use table or json", *o)
		}
		return nil
	}
	return o
}
