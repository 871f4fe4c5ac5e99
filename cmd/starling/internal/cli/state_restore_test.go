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
	written    []string
	incomplete string
}

func (s *sidecar) ListEntries(_ context.Context, r *starlingv1.ListEntriesRequest) (*starlingv1.ListEntriesResponse, error) {
	out := &starlingv1.ListEntriesResponse{Policy: map[string]string{"online": "owned", "flags": "lww"}[r.GetBucket()]}
	out.Incomplete = s.incomplete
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
		}, false)
		want := []string{"flags always on lww ", "flags ends on lww 1h0m0s", "rules a on lww "}
		if restored != 3 || all != 5 || !slices.Equal(fake.written, want) {
			t.Errorf("restored %d of %d: %q", restored, all, fake.written)
		}
		if err == nil || !strings.Contains(err.Error(), "ada in online was not restored: the bucket has the policy owned") {
			t.Error(err)
		}
	})
}

func TestRestoreNeedsForceOnANodeThatMayLackEntries(t *testing.T) {
	version := protocol.SharedVersion{Writer: peer.ID{1}, Stamp: 1, Value: "text/plain\x00on", LastWins: true}
	saved := []protocol.SharedEntry{{Key: "flags/mode", Versions: []protocol.SharedVersion{version}}}
	for _, why := range []string{"the node is isolated", "partition: no majority"} {
		for _, force := range []bool{false, true} {
			fake := &sidecar{incomplete: why}
			_, _, err := restore(t.Context(), API{StateServiceClient: fake}, saved, force)
			if (err == nil) != force || (len(fake.written) > 0) != force {
				t.Errorf("%s, force %t: wrote %q, %v; want a write only with force", why, force, fake.written, err)
			}
		}
	}
}
