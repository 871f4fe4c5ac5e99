package cli

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// sidecar has an owned entry in the bucket online, and a setting flags/new.
type sidecar struct {
	starlingv1connect.StateServiceClient
	written []string
}

func (s *sidecar) ListEntries(_ context.Context, r *starlingv1.ListEntriesRequest) (*starlingv1.ListEntriesResponse, error) {
	out := &starlingv1.ListEntriesResponse{Policy: map[string]string{"online": "owned", "flags": "lww"}[r.GetBucket()]}
	if r.GetKey() == "new" {
		out.Entries = []*starlingv1.Entry{{Key: "new"}}
	}
	return out, nil
}

func (s *sidecar) PutEntry(_ context.Context, r *starlingv1.PutEntryRequest) (*starlingv1.PutEntryResponse, error) {
	s.written = append(s.written, strings.Join([]string{r.GetBucket(), r.GetKey(), string(r.GetValue().GetData()), r.GetPolicy(), r.GetKeep()}, " "))
	return nil, nil
}

func TestRestoreWritesWhatIsMissingAndHasNotExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entry := func(key string, expires time.Duration) protocol.SharedEntry {
			v := protocol.SharedVersion{Writer: peer.ID{1}, Stamp: 1, Value: "text/plain\x00on", LastWins: true}
			if expires != 0 {
				v.Expires = uint64(time.Now().Add(expires).UnixMilli()) << 16
			}
			return protocol.SharedEntry{Key: key, Versions: []protocol.SharedVersion{v}}
		}
		fake := &sidecar{}
		restored, all, err := restore(t.Context(), API{StateServiceClient: fake}, []protocol.SharedEntry{
			entry("flags/always", 0), entry("flags/ended", -time.Hour), entry("flags/ends", time.Hour), entry("flags/new", 0), entry("online/ada", 0), entry("rules/a", 0),
		})
		want := []string{"flags always on lww ", "flags ends on lww 1h0m0s", "rules a on lww "}
		if restored != 3 || all != 5 || !slices.Equal(fake.written, want) {
			t.Errorf("restored %d of %d: %q", restored, all, fake.written)
		}
		if err == nil || !strings.Contains(err.Error(), "bucket online was not restored: its entries have the policy owned now, and had lww") {
			t.Error(err)
		}
	})
}
