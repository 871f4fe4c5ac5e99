package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/api"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/buckets"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func stateRestore() *cobra.Command {
	c := &cobra.Command{Use: "restore FILE", Short: "Write saved settings and counters again", Args: cobra.ExactArgs(1)}
	c.Long = c.Short + `. FILE is a file that a sidecar has written to state.folder, or a copy of it.
A sidecar reads this file by itself when it starts, unless the file is older than three days: then other nodes may
have deleted entries that are in the file. Use this command if all nodes were stopped for a longer time, or to return to
a backup. Start all nodes first, and run it on one node only.

Keys that exist are not changed, and entries that have expired are not restored.
Of several values that were not merged, only the newest is restored.

If "starling state list" reports an incomplete result, the node cannot know which keys exist on the others. The command
then stops with exit code 3, because it could overwrite newer settings and add to counters twice.`
	c.Example = "  starling state restore /var/lib/starling/state/entries.unused"
	socket := SocketFlag(c)
	force := c.Flags().Bool("force", false, "restore even if this node may lack entries of other nodes")
	c.RunE = func(c *cobra.Command, args []string) error {
		saved, err := term.AwaitInput(c.Context(), func() (buckets.Saved, error) { return buckets.ReadFile(args[0]) })
		if err != nil {
			return fmt.Errorf("read %s: %w", args[0], err)
		}
		sidecar, err := Find(c.Context(), *socket)
		if err != nil {
			return err
		}
		restored, all, err := restore(c.Context(), sidecar, saved.Entries, *force)
		if _, hasStopped := errors.AsType[term.Exit](err); hasStopped && restored == 0 {
			return err
		}
		term.Fprintf(c.OutOrStdout(), "restored %d of %d keys, saved on %s\n", restored, all, saved.At.Format(time.RFC3339))
		return err
	}
	return c
}

// restore writes the entries whose keys do not exist. It returns the number of written keys, and of all keys. A bucket whose entries have another
// policy now, or that belongs to another state group, does not prevent that the others are restored.
func restore(
	ctx context.Context, sidecar API, entries []protocol.SharedEntry, force bool,
) (restored, all int, err error) {
	old, names := buckets.NewStore(), map[string]bool{}
	for i := range entries {
		bucket, _, _ := strings.Cut(entries[i].Key, "/")
		if bucket == protocol.OwnBucket {
			continue
		}
		names[bucket] = true
		old.ApplyShared([]*protocol.SharedEntry{&entries[i]})
	}
	var refused []error
	for _, bucket := range slices.Sorted(maps.Keys(names)) {
		policy := old.Policy(bucket)
		items := slices.DeleteFunc(old.Since(bucket, "", buckets.Position{}, 0).Items, func(it buckets.Item) bool {
			return len(it.Entries) == 0 || hasExpired(it.Entries[0])
		})
		all += len(items)
		for _, it := range items {
			present, err := sidecar.ListEntries(ctx, &starlingv1.ListEntriesRequest{Bucket: bucket, Key: it.Key})
			if errors.Is(err, CodeError(api.NotInGroup)) {
				refused = append(refused, fmt.Errorf("bucket %s was not restored: this node is not in its state group; restore the file on a node of the group too", bucket))
				break
			}
			if err != nil {
				return restored, all, err
			}
			if why := present.GetIncomplete(); why != "" && !force {
				err := fmt.Errorf("the entries of this node are incomplete, so a restore could overwrite newer ones: %s; "+
					"run `starling check`, or add --force", why)
				return restored, all, term.Exit{Code: term.Partial, Err: err}
			}
			if now := present.GetPolicy(); now != "" && now != string(policy) {
				refused = append(refused, fmt.Errorf("bucket %s was not restored: its entries have the policy %s now, and had %s; delete them, and restore again", bucket, now, policy))
				break
			}
			if len(present.GetEntries()) > 0 {
				continue
			}
			if err := restoreKey(ctx, sidecar, bucket, policy, it); err != nil {
				return restored, all, fmt.Errorf("restore %s in %s: %w", it.Key, bucket, err)
			}
			restored++
		}
	}
	return restored, all, errors.Join(refused...)
}

func hasExpired(e buckets.Entry) bool { return e.Expires > 0 && e.Expires <= time.Now().UnixMilli() }

func restoreKey(ctx context.Context, sidecar API, bucket string, policy buckets.Policy, it buckets.Item) error {
	saved, keep := it.Entries[0], ""
	if saved.Expires > 0 {
		keep = max(time.Millisecond, time.Until(time.UnixMilli(saved.Expires))).String()
	}
	if policy == buckets.Counter {
		_, err := sidecar.AddToEntry(ctx, &starlingv1.AddToEntryRequest{Bucket: bucket, Key: it.Key, Add: saved.Sum, Keep: keep})
		return err
	}
	mediaType, data, _ := strings.Cut(saved.Value, "\x00")
	_, err := sidecar.PutEntry(ctx, &starlingv1.PutEntryRequest{
		Bucket: bucket, Key: it.Key, Policy: string(policy), Keep: keep,
		Value: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(data)}, ContentType: mediaType},
	})
	return err
}
