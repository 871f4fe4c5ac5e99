package buckets

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// keepSharedMax is the maximum time after which an entry that belongs to no node expires.
const keepSharedMax = 10 * 365 * 24 * time.Hour

// policy returns the policy for a write to a key. An application can name the policy that it expects.
func (s *Service) policy(bucket, key string, expected Policy) (Policy, *api.Error) {
	switch expected {
	case "", Owned, LWW, Siblings, Counter:
	default:
		return "", api.Errorf(api.BadRequest, "policy %.40q does not exist; use owned, lww or siblings", string(expected))
	}
	switch present := s.store.PolicyOf(bucket, key, expected); {
	case present == "" || expected == "" || expected == present:
		return cmp.Or(present, expected, LWW), nil
	default:
		return "", api.Errorf(api.BadRequest, "the entries of bucket %.40q have the policy %s, not %s; use another bucket", bucket, present, expected)
	}
}

// putShared writes an entry that belongs to no node.
func (s *Service) putShared(ctx context.Context, policy Policy, in protocol.WriteState, r *starlingv1.PutEntryRequest) error {
	keep, err := api.Duration("keep", r.GetKeep(), 0, keepSharedMax)
	if err != nil {
		return err
	}
	w := protocol.WriteShared{Key: in.Key, Value: in.Value, Keep: keep}
	switch {
	case policy == Counter:
		return api.Errorf(api.BadRequest, "the key %.40q has the policy counter, so you cannot write a value to it; add a number instead", r.GetKey())
	case policy == LWW && r.GetContext() != "":
		return api.Errorf(api.BadRequest, "context is only for the policy siblings; with the policy lww, a new value replaces all others")
	case policy == Siblings:
		seen, err := parseContext(in.Key, r.GetContext())
		if err != nil {
			return err
		}
		if present := s.store.Get(r.GetBucket(), r.GetKey()); len(present.Entries) > 0 && r.GetContext() == "" {
			if len(present.Entries) > 1 || present.Entries[0].Value != in.Value {
				return api.Errorf(api.BadRequest, "the key %.40q exists and has the policy siblings; list its entries, and write the new value with their context", r.GetKey())
			}
			seen = present.Seen // the same value again: nothing can get lost
		}
		w.Op, w.Seen = protocol.SharedMerge, seen
	}
	return s.writeShared(ctx, w)
}

// AddToEntry adds a number to a counter.
func (s *Service) AddToEntry(ctx context.Context, r *starlingv1.AddToEntryRequest) (*starlingv1.AddToEntryResponse, error) {
	key, err := s.checkWrite(api.UserOf(ctx), r.GetBucket(), r.GetKey())
	if err != nil {
		return nil, err
	}
	if _, err := s.awaitEntries(ctx); err != nil {
		return nil, err
	}
	if _, err := s.policy(r.GetBucket(), r.GetKey(), Counter); err != nil {
		return nil, err
	}
	keep, err := api.Duration("keep", r.GetKeep(), 0, keepSharedMax)
	if err != nil {
		return nil, err
	}
	if err := s.writeShared(ctx, protocol.WriteShared{Key: key, Op: protocol.SharedAdd, Add: r.GetAdd(), Keep: keep}); err != nil {
		return nil, err
	}
	out := &starlingv1.AddToEntryResponse{}
	if entries := s.store.Get(r.GetBucket(), r.GetKey()).Entries; len(entries) > 0 {
		out.Sum = entries[0].Sum
	}
	// Read last, so that it covers each addition of another node that the sum includes.
	out.Sequence = s.sequenceOf(r.GetBucket(), r.GetKey())
	return out, nil
}

func (s *Service) writeShared(ctx context.Context, in protocol.WriteShared) error {
	return wait(ctx, func(done func(*api.Error)) *api.Error { return s.submitShared(in, api.UserOf(ctx), done) })
}

// submitShared gives a write of an entry that belongs to no node to the overlay.
func (s *Service) submitShared(in protocol.WriteShared, uid uint32, done func(*api.Error)) (err *api.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Life.State().Phase() == life.Leaving { // the hand-over begins after EndRoles has had the lock
		go done(api.ErrNotBegun()) // as a returned error, it would end the session, whose handlers can still be running
		return nil
	}
	in.User = uid
	if in.Ref, err = s.accept(uid, len(in.Key)+len(in.Value)+in.CountBytes(), write{done: done}); err == nil {
		s.mesh.Submit(in)
	}
	return err
}

// A context has a hash of its key, and then one element for each writer. The context of another key is refused, because it would replace
// values that the application has not read.
const (
	keyHashBytes = 4
	seenBytes    = peer.IDLen + 16
)

func keyHash(full string) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(rendezvous.Rank(full)))
}

// contextOf returns what an application has read of a key in the overlay, as text.
func contextOf(full string, seen []protocol.SharedReplaced) string {
	if len(seen) == 0 {
		return ""
	}
	b := keyHash(full)
	for _, r := range seen {
		b = append(b, r.Writer[:]...)
		b = binary.BigEndian.AppendUint64(b, r.Stamp)
		b = binary.BigEndian.AppendUint64(b, r.At)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// parseContext returns an empty list, and not nil, if the application has read nothing.
func parseContext(full, text string) ([]protocol.SharedReplaced, *api.Error) {
	if text == "" {
		return []protocol.SharedReplaced{}, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b)%seenBytes != keyHashBytes || len(b)/seenBytes > protocol.MaxSharedVersions+protocol.MaxSharedReplaced {
		return nil, api.Errorf(api.BadRequest, "context is invalid; copy it from an entry")
	}
	b, isOfKey := bytes.CutPrefix(b, keyHash(full))
	if !isOfKey {
		return nil, api.Errorf(api.BadRequest, "context belongs to another key; copy it from an entry of %.80q", full)
	}
	seen := make([]protocol.SharedReplaced, 0, len(b)/seenBytes)
	for ; len(b) > 0; b = b[seenBytes:] {
		seen = append(seen, protocol.SharedReplaced{
			Writer: peer.ID(b[:peer.IDLen]), Stamp: binary.BigEndian.Uint64(b[peer.IDLen:]), At: binary.BigEndian.Uint64(b[peer.IDLen+8:]),
		})
	}
	return seen, nil
}
