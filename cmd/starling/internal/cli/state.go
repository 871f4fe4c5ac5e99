package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/life"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// State is `starling state`.
func State() *cobra.Command {
	c := &cobra.Command{
		Use:   "state",
		Short: "Read and write entries that all nodes share",
		Long: `Reads and writes small entries that every node of the cluster has in memory, such as who is online. The first
entry of a bucket decides its policy:

  owned     An entry belongs to the node that wrote it, and disappears everywhere half a second after this
            node has crashed.
  lww       Last writer wins. An entry stays until it is deleted. This is the default.
  siblings  The same, but values that were written at the same time all stay until an application merges them.
  counter   "starling state add" adds numbers. No addition is lost.

A bucket such as carts@shop exists only on the nodes that have shop in state.groups.

Sidecars save all but owned entries, so they survive when all nodes stop. Pods need a volume for that.`,
		Example: "  starling state put online user:42 web --hold   # until Ctrl-C\n  starling state put flags dark-mode on\n" +
			"  starling state add visits 2026-12-24\n  starling state list online\n  starling state watch flags",
	}
	c.AddCommand(stateGet(), stateList(), statePut(), stateAdd(), stateDelete(), stateWatch(), stateConflicts(), stateLeaders(), stateRestore())
	return c
}

func stateList() *cobra.Command {
	c := &cobra.Command{Use: "list [BUCKET [KEY]]", Short: "List the buckets, or the entries of a bucket", Args: cobra.MaximumNArgs(2)}
	c.SuggestFor = []string{"ls"}
	prefix := c.Flags().String("prefix", "", "list only entries whose keys begin with this `text`")
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (proto.Message, error) {
		if len(args) == 0 {
			return sidecar.ListBuckets(ctx, &starlingv1.ListBucketsRequest{})
		}
		return sidecar.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: args[0], Key: strings.Join(args[1:], ""), Prefix: *prefix})
	}, func(w io.Writer, m proto.Message) {
		switch m := m.(type) {
		case *starlingv1.ListBucketsResponse:
			printBuckets(w, m)
		case *starlingv1.ListEntriesResponse:
			printEntries(w, m)
		}
	})
}

// printBuckets prints a table of the buckets, and one of their deleted keys if there are any.
func printBuckets(w io.Writer, r *starlingv1.ListBucketsResponse) {
	t := term.NewTable("bucket", "policy", "entries", "bytes")
	for _, b := range r.GetBuckets() {
		t.Row(b.GetName(), b.GetPolicy(), b.GetEntries(), b.GetBytes())
	}
	t.Write(w)
	if len(r.GetDeleted()) == 0 {
		return
	}
	fmt.Fprint(w, "\nNodes remember deleted and expired keys for three days:\n")
	t = term.NewTable("bucket", "keys", "bytes", "new keys")
	for _, d := range r.GetDeleted() {
		room := "accepted"
		if d.GetFull() {
			room = "refused"
		}
		t.Row(d.GetBucket(), d.GetKeys(), d.GetBytes(), room)
	}
	t.Write(w)
}

// printEntries prints a table. It has a column with times only if an entry expires.
func printEntries(w io.Writer, r *starlingv1.ListEntriesResponse) {
	if r.GetPolicy() == "owned" { // otherwise the order has a meaning
		slices.SortStableFunc(r.GetEntries(), func(a, b *starlingv1.Entry) int {
			return cmp.Or(cmp.Compare(a.GetKey(), b.GetKey()), cmp.Compare(a.GetNode(), b.GetNode()))
		})
	}
	t := term.NewTable("key", "node", "value")
	expire := slices.ContainsFunc(r.GetEntries(), func(e *starlingv1.Entry) bool { return e.GetExpires() != nil })
	if expire {
		t = term.NewTable("key", "node", "expires", "value")
	}
	for _, e := range r.GetEntries() {
		row := []any{e.GetKey(), e.GetNode(), string(e.GetValue().GetData())}
		if end := "never"; expire {
			if e.GetExpires() != nil {
				end = timeOf(e.GetExpires())
			}
			row = slices.Insert(row, 2, any(end))
		}
		t.Row(row...)
	}
	t.Write(w)
}

func stateLeaders() *cobra.Command {
	c := &cobra.Command{Use: "leaders [ROLE]", Short: "List the roles, and the nodes that lead and wait", Args: cobra.MaximumNArgs(1)}
	c.Long = c.Short + `.
"starling lead" and the client libraries apply for roles (leader election). If the leader exits, the first waiting node takes over. A node is
listed once, even if several of its applications have applied.

In a partition, each side has its own list. An application with --majority is listed only while its node has a majority.`
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (*starlingv1.ListEntriesResponse, error) {
		return sidecar.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: "starling.leader", Key: strings.Join(args, "")})
	}, func(w io.Writer, r *starlingv1.ListEntriesResponse) {
		t := term.NewTable("role", "leader", "waiting")
		for left := r.GetEntries(); len(left) > 0; {
			leader, waiting := left[0], []string{}
			for left = left[1:]; len(left) > 0 && left[0].GetKey() == leader.GetKey(); left = left[1:] {
				waiting = append(waiting, left[0].GetNode())
			}
			t.Row(leader.GetKey(), leader.GetNode(), strings.Join(waiting, ", "))
		}
		t.Write(w)
	})
}

func statePut() *cobra.Command {
	c := &cobra.Command{Use: "put BUCKET KEY PAYLOAD", Short: "Write an entry", Args: cobra.ExactArgs(3)}
	c.SuggestFor = []string{"set", "write"}
	c.Long = c.Short + "." + PayloadHelp
	socket, payload := SocketFlag(c), PayloadFlag(c)
	r := &starlingv1.PutEntryRequest{}
	term.DurationFlag(c, &r.Keep, "keep", "", "how long the entry exists unless it is written again (default: 60s with the policy owned, otherwise forever)")
	c.Flags().StringVar(&r.Policy, "policy", "", "`policy` of the bucket: owned, lww or siblings (default: that of its entries, or lww)")
	c.Flags().StringVar(&r.Context, "context", "", "with the policy siblings: the `context` from \"starling state list --output json\"; the new value replaces the values that you have seen")
	hold := c.Flags().Bool("hold", false, "keep the entry until this command exits, even if the sidecar restarts")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		ctx := c.Context()
		r.Bucket, r.Key = args[0], args[1]
		if r.Value, err = payload(args[2:]); err != nil {
			return err
		}
		if *hold {
			const why = "with --hold, which keeps an owned entry until this command exits"
			warnIfSet(c, "keep", why)
			warnIfSet(c, "context", why)
			if r.GetPolicy() != "owned" {
				warnIfSet(c, "policy", why)
			}
			open := func(sidecar API) (Stream[starlingv1.HoldEntryResponse], error) {
				return sidecar.HoldEntry(ctx, &starlingv1.HoldEntryRequest{Bucket: r.GetBucket(), Key: r.GetKey(), Value: r.GetValue()})
			}
			hold := func(*starlingv1.HoldEntryResponse) (bool, error) { return true, nil }
			return Follow(ctx, *socket, c.ErrOrStderr(), open, hold, func() {})
		}
		sidecar, err := Find(ctx, *socket)
		if err != nil {
			return err
		}
		written, err := sidecar.PutEntry(ctx, r)
		if written.GetKeep() != "" && r.GetKeep() == "" {
			fmt.Fprintf(c.ErrOrStderr(), "The entry expires in %s, because its bucket has the policy owned. Set a longer time with --keep, or use --hold.\n"+
				"For an entry that stays until it is deleted, use another bucket.\n", written.GetKeep())
		}
		return err
	}
	return c
}

func stateAdd() *cobra.Command {
	c := &cobra.Command{Use: "add BUCKET KEY [NUMBER]", Short: "Add a number to a counter, or 1", Args: cobra.RangeArgs(2, 3)}
	c.Long = c.Short + `. It prints the sum that this node knows. Two nodes can get the same sum.
"starling state list" shows the sum without changing it.`
	c.Example = "  starling state add visits 2026-12-24\n  starling state add visits 2026-12-24 -- -5   # subtract\n  starling state add visits 2026-12-24 --keep 720h"
	r := &starlingv1.AddToEntryRequest{Add: 1}
	term.DurationFlag(c, &r.Keep, "keep", "", "how long the counter exists after the last addition with this flag (default: forever)")
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if strings.HasPrefix(err.Error(), "unknown shorthand flag") {
			return fmt.Errorf("%w; to subtract, write -- before the negative number", err)
		}
		return err
	})
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (_ *starlingv1.AddToEntryResponse, err error) {
		r.Bucket, r.Key = args[0], args[1]
		if len(args) > 2 {
			if r.Add, err = strconv.ParseInt(args[2], 10, 64); err != nil {
				return nil, term.Usagef("%q is not a whole number", args[2])
			}
		}
		return sidecar.AddToEntry(ctx, r)
	}, func(w io.Writer, r *starlingv1.AddToEntryResponse) { fmt.Fprintln(w, r.GetSum()) })
}

func stateConflicts() *cobra.Command {
	c := &cobra.Command{Use: "conflicts [BUCKET]", Short: "List the keys that nodes have written at the same time", Args: cobra.MaximumNArgs(1)}
	c.Long = c.Short + `, in one bucket or in all.
Usually this happens during a partition, when both sides change a key. The list has all values, the newest first.

  lww       The value that was written last has won. To choose another one, write it again. A conflict is
            forgotten after three days.
  siblings  All values exist until an application merges them.

Owned entries and counters have no conflicts. The last line shows the last partition that the node has noticed.`
	return Ask(c, func(ctx context.Context, sidecar API, args []string) (*starlingv1.ListConflictsResponse, error) {
		return sidecar.ListConflicts(ctx, &starlingv1.ListConflictsRequest{Bucket: strings.Join(args, "")})
	}, printConflicts)
}

func printConflicts(w io.Writer, r *starlingv1.ListConflictsResponse) {
	t := term.NewTable("bucket", "key", "changed", "node", "written", "value", "result")
	for _, c := range r.GetConflicts() {
		changed := "at the same time"
		if c.GetBothSides() {
			changed = "on both sides"
		}
		for i, v := range c.GetValues() {
			value, result := "(deleted)", "not merged"
			if v.GetValue() != nil {
				value = string(v.GetValue().GetData())
			}
			if c.GetPolicy() == "lww" {
				result = "lost"
				if i == 0 {
					result = "won: written last"
				}
			}
			t.Row(c.GetBucket(), c.GetKey(), changed, cmp.Or(v.GetNode(), v.GetNodeId()), timeOf(v.GetWritten()), value, result)
		}
	}
	t.Write(w)
	if more := int(r.GetTotal()) - len(r.GetConflicts()); more > 0 {
		fmt.Fprintf(w, "\n%d more keys have conflicts.\n", more)
	}
	if p := r.GetPartition(); p != nil {
		term.Fprintf(w, "\nThe last partition was from %s until %s. This node could not reach %s.\n", timeOf(p.GetFrom()), timeOf(p.GetUntil()), strings.Join(p.GetNodes(), ", "))
	}
}

func timeOf(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339) }

func stateDelete() *cobra.Command {
	c := &cobra.Command{Use: "delete BUCKET [KEY]", Short: "Delete an entry, or all entries with a prefix", Args: cobra.RangeArgs(1, 2)}
	c.SuggestFor = []string{"rm", "remove"}
	c.Long = c.Short + ". With the policy owned, entries of other nodes stay."
	c.Example = "  starling state delete flags dark-mode\n  starling state delete teams --prefix red/"
	prefix := c.Flags().String("prefix", "", "delete all entries whose keys begin with this `text`")
	socket := SocketFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if (len(args) == 2) == (*prefix != "") {
			return term.Usagef("name either a key or a --prefix")
		}
		sidecar, err := Find(c.Context(), *socket)
		if err != nil {
			return err
		}
		keys := args[1:]
		if *prefix != "" {
			response, err := sidecar.ListEntries(c.Context(), &starlingv1.ListEntriesRequest{Bucket: args[0], Prefix: *prefix})
			if err != nil {
				return err
			}
			if err := incomplete(response); err != nil && !life.IsPartition(response.GetIncomplete()) {
				return err
			}
			for _, e := range response.GetEntries() {
				keys = append(keys, e.GetKey())
			}
		}
		for _, key := range slices.Compact(keys) {
			if _, err := sidecar.DeleteEntry(c.Context(), &starlingv1.DeleteEntryRequest{Bucket: args[0], Key: key}); err != nil {
				return err
			}
		}
		return nil
	}
	return c
}
