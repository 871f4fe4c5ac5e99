package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Top is `starling top`.
func Top() *cobra.Command {
	c := &cobra.Command{
		Use:   "top",
		Short: "Show the load and the problems of all nodes in a live table",
		Long: `Shows one row per node and updates it until you press q. Nodes with problems are at the top.

  rtt       round-trip time from the local node to this one
  calls     requests and broadcasts that applications of the node started
  failed    results of these calls that were not a reply, and calls that were refused
  served    requests that arrived for applications of the node, including casts and abcasts
  errors    such requests that an application did not reply to, or replied to with an error
  handler   mean duration of the handlers
  open      requests that handlers work on or that wait for them

Press the first letter of an order to sort the table: trouble, name, rtt, calls, failures, open, memory.
The arrow keys and the space bar scroll.

If the output is not a terminal, and with --once or -o json, the command prints one table. This takes one
interval, because rates are differences.`,
		Example: "  starling top\n  starling top --sort calls --interval 5s\n  starling top -o json | jq '.data.nodes[] | select(.replied | not) | .name'",
		Args:    term.NoArgs,
	}
	connect := socketFlag(c)
	interval := c.Flags().Duration("interval", 2*time.Second, "time between two updates, at least 100ms")
	once := c.Flags().Bool("once", false, "print one table and exit")
	order := c.Flags().String("sort", health.Orders[0].Name, "`order` of the nodes: "+strings.Join(orderNames(), ", "))
	_ = c.RegisterFlagCompletionFunc("sort", cobra.FixedCompletions(orderNames(), cobra.ShellCompDirectiveNoFileComp))
	output := term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		selected := slices.Index(orderNames(), *order)
		if selected < 0 {
			return term.Usagef("invalid order %q: use %s", *order, strings.Join(orderNames(), ", "))
		}
		if *interval < 100*time.Millisecond {
			return term.Usagef("invalid interval %v: the minimum is 100ms", *interval)
		}
		sidecar, err := connect()
		if err != nil {
			return err
		}
		t := &topTable{api: sidecar, interval: *interval, order: health.Orders[selected], colored: term.SupportsColor(c.OutOrStdout())}
		if !*once && *output != "json" {
			screen, err := term.OpenScreen(c.InOrStdin(), c.OutOrStdout())
			if err != nil {
				return err
			}
			if screen != nil {
				defer func() { _ = screen.Close() }() // there is no other terminal for an error
				return t.show(c.Context(), screen)
			}
		}
		return t.print(c.Context(), c.OutOrStdout(), *output)
	}
	return c
}

func orderNames() []string {
	names := make([]string, 0, len(health.Orders))
	for _, o := range health.Orders {
		names = append(names, o.Name)
	}
	return names
}

// topTable is the state of `starling top`.
type topTable struct {
	api      API
	interval time.Duration
	colored  bool
	view     health.View // used by ask only

	order  health.Order
	sample *health.Sample // nil before the first one
	err    error          // why there is no newer sample
	scroll int            // the number of rows above the screen
	page   int            // the number of rows on it
}

// ask requests the statistics of all nodes with one call.
func (t *topTable) Ask(ctx context.Context) (*health.Sample, error) {
	timeout := max(t.interval, 2*time.Second) // a node that is slower counts as not replying
	replies, err := t.api.Multicall(ctx, &starlingv1.MulticallRequest{Method: health.StatsMethod, Timeout: timeout.String()})
	if err != nil {
		return nil, err
	}
	list, err := t.api.ListMembers(ctx, &starlingv1.ListMembersRequest{IncludeGone: true})
	if err != nil {
		return nil, err
	}
	s := t.view.Add(list.GetMembers(), replies.GetVerdicts())
	if list.GetSnapshot().GetDiscovery() == "differs" {
		s.Listed = int(list.GetSnapshot().GetExpected())
	}
	return s, nil
}

// print prints the second sample, because the first one has no rates.
func (t *topTable) print(ctx context.Context, w io.Writer, format string) error {
	if _, err := t.Ask(ctx); err != nil {
		return err
	}
	if err := idle.Sleep(ctx, t.interval); err != nil {
		return err
	}
	s, err := t.Ask(ctx)
	if err != nil {
		return err
	}
	s.Sort(t.order)
	if format == "json" {
		return term.WriteJSON(w, "Top", s)
	}
	sampleTable(s).Write(w)
	term.Fprintf(w, "\n%s\n", topSummary(s))
	return nil
}

// show updates the screen until the user quits.
func (t *topTable) show(ctx context.Context, screen *term.Screen) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	type result struct {
		sample *health.Sample
		err    error
	}
	results := make(chan result)
	asking.Go(func() {
		for ctx.Err() == nil {
			next := time.After(t.interval)
			s, err := t.Ask(ctx)
			select {
			case results <- result{s, err}:
			case <-ctx.Done():
			}
			select {
			case <-next:
			case <-ctx.Done():
			}
		}
	})
	for keys := screen.Keys(); ; {
		if err := screen.Draw(t.lines(screen.Size())); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-resized:
		case r := <-results:
			if t.err = r.err; r.err == nil {
				t.sample = r.sample
			}
		case key, open := <-keys:
			if !open || !t.press(key) {
				return nil
			}
		}
	}
}

// press handles a key. It returns false if the key ends the command.
func (t *topTable) press(key string) bool {
	switch key {
	case "q", "\x03", "\x04", "\x1b": // also Ctrl-C, Ctrl-D and Escape
		return false
	case "\x1b[A", "\x1bOA":
		t.scroll--
	case "\x1b[B", "\x1bOB":
		t.scroll++
	case "\x1b[5~":
		t.scroll -= t.page
	case "\x1b[6~", " ":
		t.scroll += t.page
	}
	for _, o := range health.Orders {
		if o.Name[:1] == key {
			t.order, t.scroll = o, 0
		}
	}
	return true
}

// lines returns the content of the screen.
func (t *topTable) lines(width, height int) []string {
	help := fmt.Sprintf("sorted by %s; keys: q quit", t.order.Name)
	for _, o := range health.Orders {
		help += ", " + o.Name[:1] + " " + o.Name
	}
	if t.sample == nil {
		lines := slices.Concat([]string{"waiting for the replies of the nodes"}, t.status(help, width))
		return lines[:min(len(lines), height)]
	}
	t.sample.Sort(t.order)
	head, rows := screenRows(t.sample, width, t.colored)
	const otherLines = 2 // the summary and the head
	t.scrollWithin(rows, height-otherLines-len(t.status(help, width)))
	last := t.scroll + t.page
	if t.page < len(rows) {
		help = fmt.Sprintf("rows %d to %d of %d, ", t.scroll+1, last, len(rows)) + help
	}
	lines := slices.Concat([]string{term.Cut(topSummary(t.sample), width)}, t.status(help, width), []string{head})
	lines = append(lines, slices.Concat(rows[t.scroll:last]...)...)
	return lines[:min(len(lines), height)]
}

// scrollWithin selects the rows for a number of lines. It scrolls no further than the last row needs.
func (t *topTable) scrollWithin(rows [][]string, lines int) {
	backward := slices.Clone(rows)
	slices.Reverse(backward)
	lastPage := max(rowsWithin(backward, lines), 1)
	t.scroll = max(min(t.scroll, len(rows)-lastPage), 0)
	rest := rows[t.scroll:]
	t.page = min(max(rowsWithin(rest, lines), 1), len(rest))
}

// status returns the lines with the reason why the table is not updated, or else the help.
func (t *topTable) status(help string, width int) []string {
	if t.err == nil {
		return []string{term.Cut(help, width)}
	}
	return term.Wrap("no new data: "+human.Visible(t.err.Error()), width)
}
