package term

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starlingmesh/starling/internal/base/closest"
)

// Prepare makes all commands below root explain mistakes in a command line. It returns the command that args select,
// and an error if they name a command that does not exist. Cobra would print the help for some of these, and succeed.
func Prepare(root *cobra.Command, args []string) (*cobra.Command, error) {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return root, nil // cobra adds this command when it runs
	}
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd(args...)
	root.SetFlagErrorFunc(suggestFlag)
	prepare(root)

	c, rest, _ := root.Find(args) // its only error is an unknown command
	if c.Name() == "help" {
		c, rest, _ = root.Find(rest)
	}
	if !c.HasSubCommands() {
		return c, nil
	}
	_ = c.ParseFlags(rest) // an unknown command explains the unknown flags after it; cobra reports the others
	if c.Flags().NArg() == 0 {
		return c, nil
	}
	return c, unknownCommand(c, c.Flags().Arg(0))
}

func prepare(c *cobra.Command) {
	if c.HasSubCommands() {
		// Cobra takes the word after a flag that it does not know for the value, also if that word is a command.
		c.InitDefaultHelpFlag()
		c.Flags().Bool(JSONFlag, false, "")
		c.Flags().Lookup(JSONFlag).Hidden = true
	} else if c.Args != nil {
		c.Args = nameArguments(c.Args)
	}
	for _, sub := range c.Commands() {
		prepare(sub)
	}
}

// familiar maps the commands of similar tools, such as Serf and Consul, to those of the binary and the plugin.
var familiar = map[string]string{
	"start": "agent", "join": "agent", "query": "multicall", "broadcast": "abcast", "watch": "events", "health": "check",
}

func unknownCommand(parent *cobra.Command, typed string) error {
	var names []string
	meant := ""
	for _, c := range parent.Commands() {
		if c.Hidden {
			continue
		}
		names = slices.Concat(names, []string{c.Name()}, c.Aliases)
		if slices.Contains(c.SuggestFor, typed) || (!parent.HasParent() && familiar[typed] == c.Name()) {
			meant = c.Name()
		}
	}
	meant = cmp.Or(meant, Similar(typed, names))
	if meant == "" {
		return fmt.Errorf("unknown command %q for %q", typed, parent.CommandPath())
	}
	return fmt.Errorf("unknown command %q for %q; did you mean %q?", typed, parent.CommandPath(), meant)
}

// Similar returns the name that typed is a misspelling or the beginning of, or an empty string.
func Similar(typed string, names []string) string {
	if name := closest.Match(typed, names); name != "" {
		return name
	}
	for _, name := range names {
		if len(typed) > 1 && strings.HasPrefix(name, typed) {
			return name
		}
	}
	return ""
}

// suggestFlag adds a similar flag to the error about an unknown one.
func suggestFlag(c *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && invalid.GetFlag().Name == "metadata" {
		return errors.New("invalid value for --metadata: write key=value") // pflag quotes the value, which can be a secret
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	typed := unknown.GetSpecifiedName()
	if letters := unknown.GetSpecifiedShortnames(); letters != "" { // as in -timeout=5s
		typed, _, _ = strings.Cut(letters, "=")
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden || f.Name == JSONFlag {
			names = append(names, f.Name)
		}
	})
	if meant := Similar(strings.ToLower(typed), names); meant != "" {
		return fmt.Errorf("%w; did you mean --%s?", err, meant)
	}
	return err
}

// nameArguments returns a check that names missing and unexpected arguments, where the one of cobra counts them.
func nameArguments(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		names, required := Arguments(c)
		if len(args) < required {
			missing := names[len(args):required]
			if c.ArgsLenAtDash() == 0 && strings.Contains(c.Use, " -- ") { // the arguments are those after the dashes
				missing = names[:len(missing)]
			}
			return fmt.Errorf("missing argument: %s", strings.Join(missing, " and "))
		}
		err := check(c, args)
		switch {
		case err == nil || len(args) <= len(names):
			return err
		case slices.Contains(names, "PAYLOAD"): // the word can be a secret, as in --header Authorization: Bearer $TOKEN
			return errors.New("unexpected argument after PAYLOAD; put quotes around a payload or a header with spaces")
		default:
			return fmt.Errorf("unexpected argument %q", args[len(names)])
		}
	}
}

// Arguments returns the names of the arguments in the usage line of a command, and how many are required. A flag whose
// help ends with "replaces NAME" removes that argument.
func Arguments(c *cobra.Command) (names []string, required int) {
	for _, word := range strings.Fields(c.Use)[1:] {
		replaced := false
		c.Flags().Visit(func(f *pflag.Flag) { replaced = replaced || strings.HasSuffix(f.Usage, "replaces "+word) })
		if replaced || word == "--" || word == "[flags]" {
			continue
		}
		names = append(names, strings.Trim(word, "[]"))
		if !strings.ContainsAny(word, "[]") {
			required++
		}
	}
	return names, required
}
