package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Events is `starling events`.
func Events() *cobra.Command {
	c := &cobra.Command{
		Use:   "events",
		Short: "Watch changes of the member list, or the messages of a topic",
		Long: `Prints every change of the member list until you press Ctrl-C. It starts with the current members.

With --topic, it prints the messages that are published to a topic, and the number of messages that may
have been missed. With -o json, it prints one JSON object per line.`,
		Example: "  starling events\n  starling events --topic prices -o json",
		Args:    term.NoArgs,
	}
	socket := c.Flags().String("socket", "", socketHelp)
	topic := c.Flags().String("topic", "", "print the messages of this `topic` instead of the changes of the member list")
	count := c.Flags().Int("count", 0, "exit after this `number` of lines (0: run until Ctrl-C)")
	whenSlow := c.Flags().String("when-slow", "",
		"`mode` if the output is slower than the topic: wait slows down the publishers, skip misses messages")
	patience := c.Flags().Duration("patience", 0,
		"longest time that the reader of the output needs for one message (0: one second)")
	output := term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		p := eventPrinter{w: c.OutOrStdout(), stderr: c.ErrOrStderr(), json: *output == "json", left: *count}
		opts, known := slowOptions[*whenSlow]
		if !known {
			return term.Usagef("--when-slow must be wait or skip, not %q", *whenSlow)
		}
		if *topic == "" {
			return unlessEnded(c.Context(), p.changes(c.Context(), *socket))
		}
		noteWildcard(c.ErrOrStderr(), *topic)
		opts = append([]client.SubscribeOption{client.Patience(*patience)}, opts...)
		return unlessEnded(c.Context(), p.messages(c.Context(), *socket, *topic, opts))
	}
	return c
}

// noteWildcard explains the silence of a topic whose name would be a pattern in NATS, Redis or MQTT.
func noteWildcard(w io.Writer, topic string) {
	parts := strings.FieldsFunc(topic, func(r rune) bool { return r == '.' || r == '/' })
	isWildcard := func(part string) bool { return part == ">" || part == "#" || part == "+" }
	if strings.Contains(topic, "*") || slices.ContainsFunc(parts, isWildcard) {
		term.Fprintf(w, "note: topics have no wildcards, so only messages to the exact name %q arrive; "+
			"`starling topics` lists the topics\n", topic)
	}
}

// slowOptions has the values of --when-slow.
var slowOptions = map[string][]client.SubscribeOption{
	"": nil, "wait": {client.WaitWhenSlow()}, "skip": {client.SkipWhenSlow()},
}

// eventPrinter prints lines until their number is reached.
type eventPrinter struct {
	w, stderr io.Writer
	json      bool
	left      int // lines to print; 0 or less means no limit
}

// printed counts a line and reports whether more can follow.
func (p *eventPrinter) printed() (more bool) {
	p.left--
	return p.left != 0
}

func (p *eventPrinter) text(format string, args ...any) (more bool) {
	term.Fprintf(p.w, "%s  %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
	return p.printed() && term.WriteError(p.w) == nil
}

// changes prints the members and their changes. If the sidecar stops, it waits for it and prints all members again.
func (p *eventPrinter) changes(ctx context.Context, socket string) error {
	open := func(sidecar API) (Stream[starlingv1.WatchMembersResponse], error) {
		return sidecar.WatchMembers(ctx, &starlingv1.WatchMembersRequest{})
	}
	return Follow(ctx, socket, p.stderr, open, p.update, func() {})
}

func (p *eventPrinter) update(u *starlingv1.WatchMembersResponse) (more bool, err error) {
	if p.json {
		err := WriteJSON(p.w, u, true)
		return p.printed(), err
	}
	line := func(event string, m *starlingv1.Member) bool {
		return p.text("%-8s %-20s %-8s %s", event, m.GetName(), m.GetStatus(), shortID(m.GetNodeId()))
	}
	for _, m := range u.GetMembers() {
		if !line("known", m) {
			return false, nil
		}
	}
	for _, change := range u.GetChanges() {
		if !line(change.GetEvent(), change.GetMember()) {
			return false, nil
		}
	}
	return true, nil
}

func (p *eventPrinter) messages(ctx context.Context, socket, topic string, opts []client.SubscribeOption) error {
	options := client.Options{Socket: socket, Application: "starling events", Log: notices(p.stderr)}
	sidecar, err := dial(ctx, options)
	if err != nil {
		return dialError(err)
	}
	defer func() { _ = sidecar.Close() }() // never fails
	for e, err := range sidecar.SubscribeWith(ctx, topic, opts...) {
		if err != nil {
			return err
		}
		more, err := p.message(e)
		if err != nil {
			_ = sidecar.Close() // leaving the loop first would confirm the lost message to its publisher
			return err
		}
		if !more {
			return nil
		}
	}
	return nil
}

func (p *eventPrinter) message(e client.Event) (more bool, err error) {
	if p.json {
		err := WriteJSON(p.w, eventMessage(e), true)
		return p.printed(), err
	}
	text := api.PayloadText(e.Payload.Data, e.Payload.ContentType)
	if e.Gap > 0 {
		text = fmt.Sprintf("%d missed: %s", e.Gap, e.Reason)
	}
	more = p.text("%-20s %s", e.Origin, text)
	return more, term.WriteError(p.w)
}

// eventMessage returns the message of the API for an event of the SDK.
func eventMessage(e client.Event) *starlingv1.Event {
	m := &starlingv1.Event{
		Topic: e.Topic, OriginId: e.OriginID, Origin: e.Origin, Gap: uint32(e.Gap), Reason: e.Reason, Metadata: e.Metadata,
		EarlierUnknown: e.EarlierUnknown,
	}
	if e.Gap == 0 {
		m.Payload = &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: e.Payload.Data}, ContentType: e.Payload.ContentType}
	}
	return m
}

// dial opens the session of a command that publishes nothing. It omits the start of the process, so that the sidecar
// does not take the command for an application whose exit during a restart loses messages.
func dial(ctx context.Context, o client.Options) (*client.Client, error) {
	return client.Dial(rawsession.WithOrigin(ctx, rawsession.Origin{}), o)
}

// dialError adds the exit code to an error of client.Dial.
func dialError(err error) error {
	if _, isRejected := errors.AsType[*client.Error](err); isRejected || errors.Is(err, context.Canceled) {
		return err
	}
	return term.Exit{Code: term.NoAgent, Err: err}
}
