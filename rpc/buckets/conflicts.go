package buckets

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// conflictsBytes is the size at which a list of conflicts ends.
const conflictsBytes = 1 << 20

// ListConflicts returns the keys with different values that were written at the same time.
func (s *Service) ListConflicts(ctx context.Context, r *starlingv1.ListConflictsRequest) (*starlingv1.ListConflictsResponse, error) {
	begin := s.awaitEntries
	if r.GetBucket() != "" {
		begin = func(ctx context.Context) (string, error) { return s.beginRead(ctx, r.GetBucket()) }
	}
	incomplete, failed := begin(ctx)
	if failed != nil {
		return nil, failed
	}
	all, last := s.store.Conflicts()
	mayRead := map[string]bool{r.GetBucket(): true}
	all = slices.DeleteFunc(all, func(c Conflict) bool {
		if _, known := mayRead[c.Bucket]; !known {
			mayRead[c.Bucket] = r.GetBucket() == "" && s.cfg.Permit.Read(api.UserOf(ctx), c.Bucket) == nil
		}
		return !mayRead[c.Bucket]
	})
	size, fit := 0, 0
	for ; fit < len(all) && size < conflictsBytes; fit++ {
		for _, v := range all[fit].Values {
			size += len(all[fit].Key) + len(v.Value)
		}
	}
	b, taken, err := s.take(ctx, size)
	if err != nil {
		return nil, err
	}
	memory.HandOver(ctx, b, taken)
	out := &starlingv1.ListConflictsResponse{Total: uint32(len(all)), Incomplete: incomplete}
	for i := range all[:fit] {
		out.Conflicts = append(out.Conflicts, s.newConflict(&all[i]))
	}
	if !last.Until.IsZero() {
		out.Partition = &starlingv1.Partition{From: timestamppb.New(last.From), Until: timestamppb.New(last.Until), Nodes: slices.Sorted(slices.Values(last.Nodes))}
	}
	return out, nil
}

func (s *Service) newConflict(c *Conflict) *starlingv1.Conflict {
	out, roster := &starlingv1.Conflict{Bucket: c.Bucket, Key: c.Key, Policy: string(c.Policy), BothSides: c.BothSides}, s.mesh.Roster()
	for i := range c.Values {
		v := &c.Values[i]
		e := newEntry(roster, c.Key, "", Entry{Owner: v.Writer, Value: v.Value})
		out.Values = append(out.Values, &starlingv1.ConflictValue{Node: e.GetNode(), NodeId: e.GetNodeId(), Value: e.GetValue(), Written: timestamppb.New(v.Written())})
	}
	return out
}

// BothSides returns the last partition that this node has noticed, and the number of keys that were changed on both sides.
func (s *Service) BothSides() (last Partition, keys int) { return s.store.BothSides() }
