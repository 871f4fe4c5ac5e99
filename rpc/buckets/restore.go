package buckets

import (
	"context"
	"encoding/base64"
	"errors"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// What `starling state restore` needs besides the usual writes.

// RestoreCounter merges the counts of a saved file into a counter.
func (s *Service) RestoreCounter(
	ctx context.Context, r *starlingv1.RestoreCounterRequest,
) (*starlingv1.RestoreCounterResponse, error) {
	key, refused := s.checkWrite(api.UserOf(ctx), r.GetBucket(), r.GetKey())
	if refused != nil {
		return nil, refused
	}
	counts, refused := parseCounts(r.GetCounts())
	if refused != nil {
		return nil, refused
	}
	if _, err := s.awaitEntries(ctx); err != nil {
		return nil, err
	}
	if _, refused := s.policy(r.GetBucket(), r.GetKey(), Counter); refused != nil {
		return nil, refused
	}
	err := s.writeShared(ctx, protocol.WriteShared{Key: key, Op: protocol.SharedRestore, Counts: counts})
	if refused, ok := errors.AsType[*api.Error](err); ok && refused.Text == protocol.RefusedRestored {
		return &starlingv1.RestoreCounterResponse{}, nil
	}
	if err != nil {
		return nil, err
	}
	return &starlingv1.RestoreCounterResponse{Changed: true}, nil
}

// SavedCounts returns the counts of a saved entry for RestoreCounter.
func SavedCounts(e *protocol.SharedEntry) []*starlingv1.SavedCount {
	saved := make([]*starlingv1.SavedCount, len(e.Counts))
	for i, c := range e.Counts {
		saved[i] = &starlingv1.SavedCount{
			Writer: c.Writer[:], Started: c.Started, Changed: c.Changed, Sum: c.Sum, Expires: c.Expires,
		}
	}
	return saved
}

func parseCounts(saved []*starlingv1.SavedCount) ([]protocol.SharedCount, *api.Error) {
	if len(saved) > protocol.MaxSharedCounts {
		const text = "counts has %d elements; the maximum is %d"
		return nil, api.Errorf(api.BadRequest, text, len(saved), protocol.MaxSharedCounts)
	}
	counts := make([]protocol.SharedCount, len(saved))
	for i, c := range saved {
		if len(c.GetWriter()) != peer.IDLen {
			return nil, api.Errorf(api.BadRequest, "writer has %d bytes; it must have %d", len(c.GetWriter()), peer.IDLen)
		}
		counts[i] = protocol.SharedCount{
			Writer: peer.ID(c.GetWriter()), Started: c.GetStarted(), Changed: c.GetChanged(),
			Sum: c.GetSum(), Expires: c.GetExpires(),
		}
	}
	return counts, nil
}

// SiblingContext returns the context of a write that replaces no value of a key, and so adds a sibling.
func SiblingContext(bucket, key string) string {
	return base64.RawURLEncoding.EncodeToString(keyHash(FullKey(bucket, key)))
}
