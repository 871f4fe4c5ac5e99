package cli

import (
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func stateWatch() *cobra.Command {
	c := &cobra.Command{
		Use:   "watch BUCKET [PREFIX]",
		Short: "Print the entries of a bucket, and then each change",
		Args:  cobra.RangeArgs(1, 2),
	}
	socket, output := SocketFlag(c), term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		r := &starlingv1.WatchEntriesRequest{Bucket: args[0], Prefix: strings.Join(args[1:], "")}
		open := func(sidecar API) (Stream[starlingv1.WatchEntriesResponse], error) {
			return sidecar.WatchEntries(c.Context(), r)
		}
		p := changePrinter{w: c.OutOrStdout(), shown: map[string]bool{}}
		return Follow(c.Context(), *socket, c.ErrOrStderr(), open, func(m *starlingv1.WatchEntriesResponse) (bool, error) {
			if *output == "json" {
				return true, WriteJSON(p.w, m, true)
			}
			p.print(m)
			return true, term.WriteError(p.w)
		}, func() {})
	}
	return c
}

// changePrinter prints the responses of a watch. After a reset, the sidecar sends only the keys that exist, so the
// printer finds the deleted ones itself.
type changePrinter struct {
	w       io.Writer
	shown   map[string]bool // the keys that exist according to the output
	missing map[string]bool // the shown keys that the sidecar has not sent since the last reset
}

func (p *changePrinter) print(r *starlingv1.WatchEntriesResponse) {
	if r.GetReset_() {
		p.missing = maps.Clone(p.shown)
	}
	for _, change := range r.GetChanges() {
		p.printKey(change.GetKey(), change.GetEntries())
	}
	if r.GetMore() || r.GetIncomplete() != "" {
		return // the missing keys may still arrive
	}
	for _, key := range slices.Sorted(maps.Keys(p.missing)) {
		p.printKey(key, nil)
	}
}

func (p *changePrinter) printKey(key string, entries []*starlingv1.Entry) {
	delete(p.missing, key)
	if len(entries) == 0 {
		delete(p.shown, key)
		term.Fprintf(p.w, "%s was deleted\n", key)
		return
	}
	p.shown[key] = true
	for _, e := range entries {
		where := "" // a counter has no node, and the writer of a setting may have left the cluster
		if e.GetNode() != "" {
			where = " on " + e.GetNode()
		}
		term.Fprintf(p.w, "%s is %s%s\n", key, string(e.GetValue().GetData()), where)
	}
}
