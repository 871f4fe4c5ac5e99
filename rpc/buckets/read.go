package buckets

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	awaitDefault = 30 * time.Second
	awaitMax     = 5 * time.Minute
	// memoryInterval is the time between two attempts to get memory for changes.
	memoryInterval = time.Second
	// responseBytes is the size at which a response with changes ends. It can be larger by the entries of one key.
	responseBytes = 1 << 20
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

// beginRead checks whether an application may read a bucket, and waits until this node has the entries of the others.
func (s *Service) beginRead(ctx context.Context, bucket string) *api.Error {
	if _, err := checkName(bucket, "any"); err != nil {
		return err
	}
	if denied := s.cfg.Permit.Read(api.UserOf(ctx), bucket); denied != nil {
		return api.Errorf(api.NotAllowed, "%v", denied)
	}
	s.awaitSynced(ctx)
	return s.checkGroup(bucket)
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
	s.awaitSynced(ctx)
	out := &starlingv1.ListBucketsResponse{}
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
	if err := s.beginRead(ctx, r.GetBucket()); err != nil {
		return nil, err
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
	out, roster := &starlingv1.ListEntriesResponse{Policy: string(s.store.Policy(r.GetBucket()))}, s.mesh.Roster()
	for i := range items {
		entries, lost := newEntries(roster, r.GetBucket(), &items[i])
		out.Entries, out.Lost = append(out.Entries, entries...), append(out.Lost, lost...)
	}
	return out, nil
}

// since returns changes after a revision. A revision begins with the process, because another one counts from the beginning.
func (s *Service) since(bucket, prefix, revision string) Changes {
	var p Position
	if numbers, ok := strings.CutPrefix(revision, s.process); ok {
		_, _ = fmt.Sscanf(numbers, "%d-%d", &p.Revision, &p.Since) // an invalid revision returns everything
	}
	return s.store.Since(bucket, prefix, p, responseBytes)
}

func (s *Service) revision(p Position) string {
	return fmt.Sprintf("%s%d-%d", s.process, p.Revision, p.Since)
}

// sequence returns a revision of the store as the number that tells a client whether its mirror has a write. It begins with the start of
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

func (s *Service) newChanges(bucket string, got *Changes) *starlingv1.WatchEntriesResponse {
	out, roster := &starlingv1.WatchEntriesResponse{Revision: s.revision(got.Next), Reset_: got.Reset, More: got.More}, s.mesh.Roster()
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
	if err := s.beginRead(ctx, r.GetBucket()); err != nil {
		return err
	}
	ctx, end, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	for revision := ""; ; {
		changed := s.store.Changed()
		got := s.since(r.GetBucket(), r.GetPrefix(), revision)
		if revision == "" || got.Reset || len(got.Items) > 0 {
			b, taken, err := s.take(ctx, Size(got.Items))
			if err != nil && revision == "" {
				return err
			}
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
		revision = s.revision(got.Next)
		if got.More {
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// AwaitEntries returns the changes after a revision, and waits for one if there is none.
func (s *Service) AwaitEntries(ctx context.Context, r *starlingv1.AwaitEntriesRequest) (*starlingv1.WatchEntriesResponse, error) {
	if err := s.beginRead(ctx, r.GetBucket()); err != nil {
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
	for waited := false; ; {
		changed := s.store.Changed()
		got := s.since(r.GetBucket(), r.GetPrefix(), r.GetRevision())
		if waited || got.Reset || len(got.Items) > 0 {
			b, taken, err := s.take(ctx, Size(got.Items))
			if err != nil {
				return nil, err
			}
			memory.HandOver(ctx, b, taken)
			return s.newChanges(r.GetBucket(), &got), nil
		}
		select {
		case <-changed:
		case <-over.C:
			waited = true
		case <-during.Done():
			return nil, context.Cause(during)
		}
	}
}
