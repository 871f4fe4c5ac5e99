package buckets

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	awaitDefault = 30 * time.Second
	awaitMax     = 5 * time.Minute
	// memoryInterval is the time between two attempts to get memory for changes.
	memoryInterval = time.Second
	// responseBytes is the size at which a response with changes ends. It can be larger by the entries of one key.
	// After a restart of the sidecar, all workers fill their mirrors at once, and each session holds a few responses.
	responseBytes = 64 << 10
	// itemBytes is what each key adds to that size, because small entries need more memory than their values.
	itemBytes = 256
)

// encode returns the value in the overlay: the media type, a zero byte and the data.
func encode(mediaType string, data []byte) string { return mediaType + "\x00" + string(data) }

// newEntries returns the entries of an item, and the values that have lost.
func newEntries(roster *protocol.Roster, bucket string, it *Item) (entries, lost []*starlingv1.Entry) {
	known := contextOf(FullKey(bucket, it.Key), it.Seen)
	for _, e := range it.Entries {
		entries = append(entries, newEntry(roster, it.Key, known, e))
	}
	for _, e := range it.Lost {
		lost = append(lost, newEntry(roster, it.Key, "", e))
	}
	return entries, lost
}

func newEntry(roster *protocol.Roster, key, known string, e Entry) *starlingv1.Entry {
	out := &starlingv1.Entry{Key: key, Context: known}
	if e.Counter {
		out.Value = &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: strconv.AppendInt(nil, e.Sum, 10)}, ContentType: "application/json"}
	} else if mediaType, data, ok := strings.Cut(e.Value, "\x00"); ok {
		out.Value = &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(data)}, ContentType: mediaType}
	}
	if e.Expires > 0 {
		out.Expires = timestamppb.New(time.UnixMilli(e.Expires))
	}
	if !e.Owner.IsZero() {
		out.Node, out.NodeId = nameOf(roster, e), e.Owner.String()
	}
	return out
}

func nameOf(roster *protocol.Roster, e Entry) string {
	if m := roster.Get(e.Owner); m != nil {
		return m.Entry.Name
	}
	return ""
}

// checkRead checks whether an application may read a bucket.
func (s *Service) checkRead(ctx context.Context, bucket string) error {
	if _, err := checkName(bucket, "any"); err != nil {
		return err
	}
	if denied := s.cfg.Permit.Read(api.UserOf(ctx), bucket); denied != nil {
		return api.Errorf(api.NotAllowed, "%v", denied)
	}
	if err := s.checkGroup(bucket); err != nil {
		return err
	}
	return nil
}

// beginRead checks a read, and waits for the entries of the other nodes. It returns why they are incomplete, or an empty string.
func (s *Service) beginRead(ctx context.Context, bucket string) (incomplete string, err error) {
	if err := s.checkRead(ctx, bucket); err != nil {
		return "", err
	}
	return s.awaitEntries(ctx)
}

// take counts the memory of a response with entries. Their values exist once more in the message, and once more in its encoding, where
// base64 makes them a third larger.
func (s *Service) take(ctx context.Context, bytes int) (b *memory.Budget, taken int, err *api.Error) {
	b, taken = s.cfg.Memory.User(api.UserOf(ctx)), bytes*7/3
	if !b.Take(taken) {
		return b, 0, api.Errorf(api.Overloaded, "no memory for a response with entries of %d bytes: %v", bytes, b)
	}
	return b, taken, nil
}

// ListBuckets returns the buckets that the user may read.
func (s *Service) ListBuckets(ctx context.Context, _ *starlingv1.ListBucketsRequest) (*starlingv1.ListBucketsResponse, error) {
	incomplete, err := s.awaitEntries(ctx)
	if err != nil {
		return nil, err
	}
	out := &starlingv1.ListBucketsResponse{Incomplete: incomplete}
	for _, b := range s.store.Buckets() {
		if !api.BuiltIn(b.Name) && s.cfg.Permit.Read(api.UserOf(ctx), b.Name) == nil {
			out.Buckets = append(out.Buckets, &starlingv1.Bucket{Name: b.Name, Policy: string(b.Policy), Entries: uint32(b.Entries), Bytes: uint64(b.Bytes)})
		}
	}
	for _, d := range s.Deleted() {
		if s.cfg.Permit.Read(api.UserOf(ctx), d.Bucket) == nil {
			out.Deleted = append(out.Deleted, &starlingv1.DeletedKeys{Bucket: d.Bucket, Keys: uint32(d.Keys), Bytes: uint64(d.Bytes), Full: d.Full})
		}
	}
	return out, nil
}

// ListEntries returns entries of a bucket.
func (s *Service) ListEntries(ctx context.Context, r *starlingv1.ListEntriesRequest) (*starlingv1.ListEntriesResponse, error) {
	incomplete, failed := s.beginRead(ctx, r.GetBucket())
	if failed != nil {
		return nil, failed
	}
	var items []Item
	if r.GetKey() != "" {
		items = []Item{s.store.Get(r.GetBucket(), r.GetKey())}
	} else {
		items = s.store.Since(r.GetBucket(), r.GetPrefix(), Position{}, 0).Items
	}
	b, taken, err := s.take(ctx, Size(items))
	if err != nil {
		return nil, err
	}
	memory.HandOver(ctx, b, taken)
	out, roster := &starlingv1.ListEntriesResponse{Policy: string(s.store.Policy(r.GetBucket())), Incomplete: incomplete}, s.mesh.Roster()
	for i := range items {
		entries, lost := newEntries(roster, r.GetBucket(), &items[i])
		out.Entries, out.Lost = append(out.Entries, entries...), append(out.Lost, lost...)
	}
	return out, nil
}

// update is what a watch sends next.
type update struct {
	Changes
	revision   string
	incomplete string
	due        bool             // it must be sent even without items
	news       <-chan struct{}  // closed when the life cycle has changed
	later      <-chan time.Time // has a value when a delayed reset is due
}

// since returns changes after a revision. A revision begins with the process, because another one counts from the beginning.
//
// An application that follows a restart of the sidecar has entries that this node may lack. So there is no reset until the node knows better,
// and the revisions until then have another beginning. resume is set if the application states that it has such entries.
func (s *Service) since(bucket, prefix, revision string, resume bool) update {
	cycle, process := s.cfg.Life.State(), s.process
	u := update{incomplete: s.incomplete(cycle), news: cycle.Changed}
	if early := time.Until(cycle.ResetAt); resume && early > 0 {
		u.later = time.After(early)
	}
	keep := u.incomplete != "" || u.later != nil
	if keep {
		process = "k" + process
	}
	var p Position
	if numbers, ok := strings.CutPrefix(revision, process); ok {
		_, _ = fmt.Sscanf(numbers, "%d-%d", &p.Revision, &p.Since) // an invalid revision returns everything
	}
	u.Changes = s.store.Since(bucket, prefix, p, responseBytes)
	u.revision = fmt.Sprintf("%s%d-%d", process, u.Next.Revision, u.Next.Since)
	u.due, u.Reset = u.Reset || len(u.Items) > 0, u.Reset && !keep
	return u
}

// sequence returns a revision of the store as the number that shows a client whether its mirror has a write. It begins with the start of
// the process in microseconds, so that it continues to rise after a restart.
func (s *Service) sequence(revision uint64) uint64 {
	if revision == 0 {
		return 0
	}
	return uint64(max(0, s.began.UnixMicro())) + revision
}

// sequenceOf returns the sequence of the last change of a key. Each watch of the key sends a response with at least this sequence.
func (s *Service) sequenceOf(bucket, key string) uint64 {
	return s.sequence(s.store.Revision(bucket, key))
}

func (s *Service) newChanges(bucket string, got *update) *starlingv1.WatchEntriesResponse {
	out, roster := &starlingv1.WatchEntriesResponse{Revision: got.revision, Reset_: got.Reset, More: got.More, Incomplete: got.incomplete}, s.mesh.Roster()
	if !got.More {
		out.Sequence = s.sequence(got.Next.Revision)
	}
	for i := range got.Items {
		c := &starlingv1.KeyChange{Key: got.Items[i].Key}
		c.Entries, c.Lost = newEntries(roster, bucket, &got.Items[i])
		out.Changes = append(out.Changes, c)
	}
	return out
}

// WatchEntries sends the entries and then their changes, until ctx ends or send returns an error. If there is no memory for a change, it
// sends the change later, because many applications would not notice that their copy is no longer updated.
func (s *Service) WatchEntries(ctx context.Context, r *starlingv1.WatchEntriesRequest, send func(*starlingv1.WatchEntriesResponse) error) error {
	if err := s.checkRead(ctx, r.GetBucket()); err != nil {
		return err
	}
	ctx, end, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if err := Await(ctx, s.cfg.Life, life.Entries, 0); err != nil {
		return err
	}
	for revision := ""; ; {
		changed := s.store.Changed(r.GetBucket())
		got := s.since(r.GetBucket(), r.GetPrefix(), revision, r.GetResume())
		if got.due {
			b, taken, err := s.take(ctx, Size(got.Items))
			if err != nil {
				select {
				case <-time.After(memoryInterval):
					continue
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
			sent := send(s.newChanges(r.GetBucket(), &got))
			b.Give(taken)
			if sent != nil {
				return sent
			}
		}
		revision = got.revision
		if got.More {
			continue
		}
		select {
		case <-changed:
		case <-got.news:
		case <-got.later:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// AwaitEntries returns the changes after a revision, and waits for one if there is none.
func (s *Service) AwaitEntries(ctx context.Context, r *starlingv1.AwaitEntriesRequest) (*starlingv1.WatchEntriesResponse, error) {
	if err := s.checkRead(ctx, r.GetBucket()); err != nil {
		return nil, err
	}
	patience, err := api.Duration("wait", r.GetWait(), awaitDefault, awaitMax)
	if err != nil {
		return nil, err
	}
	during, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	over := time.NewTimer(patience)
	defer over.Stop()
	if err := Await(during, s.cfg.Life, life.Entries, patience); err != nil {
		return nil, err
	}
	resume := r.GetRevision() != "" && !strings.HasPrefix(r.GetRevision(), s.process)
	for revision, waited := r.GetRevision(), false; ; {
		changed := s.store.Changed(r.GetBucket())
		got := s.since(r.GetBucket(), r.GetPrefix(), revision, resume)
		if waited || got.due {
			b, taken, err := s.take(ctx, Size(got.Items))
			if err != nil {
				return nil, err
			}
			memory.HandOver(ctx, b, taken)
			return s.newChanges(r.GetBucket(), &got), nil
		}
		revision = got.revision // the changes of other keys are not read again
		select {
		case <-changed:
		case <-got.news:
		case <-got.later:
		case <-over.C:
			waited = true
		case <-during.Done():
			return nil, context.Cause(during)
		}
	}
}
