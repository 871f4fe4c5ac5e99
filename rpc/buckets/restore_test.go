package buckets

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestARestoreOfACounterRefusesBadRequests(t *testing.T) {
	withEntries(t, func(t *testing.T, s *Service) {
		putInto(t, s, &starlingv1.PutEntryRequest{Bucket: "flags", Key: "a", Value: text("on")}, "")
		valid := SavedCounts(&protocol.SharedEntry{
			Counts: []protocol.SharedCount{{Writer: peer.ID{7}, Started: 1, Changed: 1, Sum: 5}},
		})
		for name, r := range map[string]*starlingv1.RestoreCounterRequest{
			"no counts":      {Bucket: "visits", Key: "a"},
			"a short writer": {Bucket: "visits", Key: "a", Counts: []*starlingv1.SavedCount{{Writer: []byte{1}}}},
			"another policy": {Bucket: "flags", Key: "a", Counts: valid},
			"recovery marks": {Bucket: protocol.OwnBucket, Key: "a", Counts: valid},
		} {
			if _, err := s.RestoreCounter(t.Context(), r); reason(t, err) != api.BadRequest {
				t.Errorf("%s: got %v, want BAD_REQUEST", name, err)
			}
		}
		want(t, keysOf(t, s, "visits"))
	})
}
