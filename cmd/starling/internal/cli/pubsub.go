package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Publish is `starling publish`, another form of `starling abcast --topic`.
func Publish() *cobra.Command {
	c := Abcast()
	c.Use, c.Short = "publish TOPIC [PAYLOAD]", "Send a message to the subscribers of a topic"
	c.Long = `Short for "starling abcast --topic TOPIC [PAYLOAD]".` + PayloadHelp
	c.Example = "  starling publish prices '{\"sku\": 7}'"
	c.Flag("applications").Hidden = true // each subscriber of a topic gets the message anyway
	return withTopicArgument(c, 1)
}

// Subscribe is `starling subscribe`, another form of `starling events --topic`.
func Subscribe() *cobra.Command {
	c := Events()
	c.Use, c.Short = "subscribe TOPIC", "Print the messages of a topic"
	c.Long = `Short for "starling events --topic TOPIC".`
	c.Example = "  starling subscribe prices"
	return withTopicArgument(c, 0)
}

// withTopicArgument makes the first argument of a command the value of its flag --topic. further is the number of
// arguments that can follow.
func withTopicArgument(c *cobra.Command, further int) *cobra.Command {
	topic, run := c.Flag("topic"), c.RunE
	topic.Usage, topic.Hidden = "replaces TOPIC", true
	c.Args = func(c *cobra.Command, args []string) error {
		if topic.Changed {
			return cobra.MaximumNArgs(further)(c, args)
		}
		return cobra.RangeArgs(1, 1+further)(c, args)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if !topic.Changed {
			if err := topic.Value.Set(args[0]); err != nil {
				return err
			}
			args = args[1:]
		}
		if topic.Value.String() == "" {
			return term.Usagef("the name of the topic is empty")
		}
		return run(c, args)
	}
	return c
}

// warnIfUnserved prints a warning if the sidecar has accepted an abcast for a method that no selected member serves.
// A topic without subscribers is normal.
func warnIfUnserved(c *cobra.Command, sidecar API, r *starlingv1.AbcastRequest, accepted *starlingv1.AbcastResponse) {
	method := r.GetMethod()
	if accepted == nil || method == "" || strings.HasPrefix(method, "starling.") { // sidecars serve these themselves
		return
	}
	selected := proto.CloneOf(r.GetTargets())
	selected.Sample, selected.Require = 0, ""
	selected.Applications = ""
	if selected.GetHandler() == "" {
		selected.Handler = method // keeps the response short
	}
	list, err := sidecar.ListMembers(c.Context(), &starlingv1.ListMembersRequest{Select: selected})
	serves := func(m *starlingv1.Member) bool { return slices.Contains(m.GetHandlers(), method) }
	if err != nil || slices.ContainsFunc(list.GetMembers(), serves) {
		return
	}
	members := "member"
	if !proto.Equal(selected, &starlingv1.Selector{Handler: method}) {
		members = "selected member"
	}
	term.Fprintf(c.ErrOrStderr(), "warning: no %s serves the method %q; `starling members` lists the methods, "+
		"and --topic sends to a topic\n", members, method)
}
