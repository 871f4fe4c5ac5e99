package buckets

import (
	"context"
	"encoding/json"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	keepDefault = time.Minute
	keepMax     = 10 * time.Minute
)

// write is a change that the overlay has not confirmed yet.
type write struct {
	key          string
	held, before *holding  // the holder's new value of an owned entry, and its earlier one; each can be nil
	at           time.Time // when it can end for its application, because of the limits per second
	done         func(*api.Error)
}

// Holder keeps the entries of one session or open request of an application until it is closed.
type Holder struct {
	svc    *Service
	uid    uint32
	id     uint64 // 0: its entries expire
	closed bool   // guarded by Service.mu
}

// NewHolder returns a Holder without entries for an application of a user.
func (s *Service) NewHolder(uid uint32) *Holder {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders++
	return &Holder{svc: s, uid: uid, id: s.holders}
}

// Put writes an entry. If it returns no error, it calls done once, when applications on this node see the entry, or with the error that
// prevented it. Usually the event loop of the overlay calls done, so done must not block.
func (h *Holder) Put(bucket, key string, value *starlingv1.Payload, done func(*api.Error)) *api.Error {
	in, err := h.svc.checkPut(h.uid, bucket, key, value)
	if err != nil {
		return err
	}
	if _, err := h.svc.policy(bucket, key, Owned); err != nil {
		return err
	}
	return h.svc.submit(in, h, time.Time{}, done)
}

// Delete deletes an entry of the holder, or one that belongs to no node. If another holder has the entry too, it stays. done is
// the same as for Put.
func (h *Holder) Delete(bucket, key string, done func(*api.Error)) *api.Error {
	return h.svc.delete(context.Background(), h, bucket, key, done)
}

// Close deletes the entries that only this holder has. It cannot write any more.
func (h *Holder) Close() {
	h.svc.mu.Lock()
	defer h.svc.mu.Unlock()
	h.closed = true
	h.svc.rewrite(h.svc.held.end(h.id))
}

// checkPut returns the input that writes an entry.
func (s *Service) checkPut(uid uint32, bucket, key string, value *starlingv1.Payload) (in protocol.WriteState, err *api.Error) {
	full, err := s.checkWrite(uid, bucket, key)
	if err != nil {
		return in, err
	}
	data, mediaType, err := api.Content("value", value)
	if err != nil {
		return in, err
	}
	in = protocol.WriteState{Key: full, Value: encode(mediaType, data)}
	if len(in.Value) > protocol.MaxStateValue {
		return in, api.Errorf(api.BadRequest, "value has %d bytes with its content type; the maximum is %d", len(in.Value), protocol.MaxStateValue)
	}
	if api.IsJSON(mediaType) && !json.Valid(data) { // each reader would get an error
		return in, api.Errorf(api.BadRequest, "value has the content type %.40q, but is not valid JSON", mediaType)
	}
	return in, nil
}

func (s *Service) checkWrite(uid uint32, bucket, key string) (full string, err *api.Error) {
	if full, err = checkName(bucket, key); err != nil {
		return "", err
	}
	if api.BuiltIn(bucket) {
		return "", api.Errorf(api.BadRequest, "bucket %.40q is reserved; names that begin with %q belong to the sidecar", bucket, api.BuiltInPrefix)
	}
	if denied := s.cfg.Permit.Write(uid, bucket); denied != nil {
		return "", api.Errorf(api.NotAllowed, "%v", denied)
	}
	return full, s.checkGroup(bucket)
}

// delete deletes an entry of a holder, or any entry of the user if the holder has no ID.
func (s *Service) delete(ctx context.Context, h *Holder, bucket, key string, done func(*api.Error)) *api.Error {
	full, err := s.checkWrite(h.uid, bucket, key)
	if err != nil {
		return err
	}
	s.mu.Lock()
	isHeld := s.held.has(h.id, full) // even if another node has written a shared entry with this key
	s.mu.Unlock()
	if !isHeld {
		if !s.cfg.Life.State().Has(life.Entries) {
			return s.deleteLater(ctx, h.uid, bucket, key, done)
		}
		if isShared, err := s.deleteShared(h.uid, bucket, key, done); isShared {
			return err
		}
	}
	return s.submit(protocol.WriteState{Key: full, Delete: true}, h, time.Time{}, done)
}

// deleteShared deletes an entry that belongs to no node, unless the bucket has no such entries.
func (s *Service) deleteShared(uid uint32, bucket, key string, done func(*api.Error)) (isShared bool, err *api.Error) {
	in := protocol.WriteShared{Key: FullKey(bucket, key)}
	switch s.store.PolicyOf(bucket, key, "") {
	case LWW:
		in.Op = protocol.SharedDelete
	case Siblings, Counter:
		in.Op = protocol.SharedRemove
	default:
		return false, nil
	}
	return true, s.submitShared(in, uid, done)
}

// submit gives a write to the overlay. A written entry belongs to the holder, or ends at the given time if the holder has no ID.
func (s *Service) submit(in protocol.WriteState, h *Holder, until time.Time, done func(*api.Error)) *api.Error {
	size := 0
	if !in.Delete {
		size = protocol.StateSize(in.Key, in.Value)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.closed { // the session has ended, and nothing would ever delete the entry
		return api.ErrShuttingDown()
	}
	if in.Delete && h.id != 0 && !s.held.has(h.id, in.Key) {
		go done(nil) // there is nothing to delete
		return nil
	}
	err := s.held.allows(h.uid, h.id, in.Key, size)
	if err != nil {
		return err
	}
	w := write{key: in.Key, done: done}
	if !in.Delete {
		w.held, w.before = &holding{uid: h.uid, holder: h.id, until: until, value: in.Value}, s.held.of[h.id][in.Key]
	}
	ref, err := s.accept(h.uid, len(in.Key)+len(in.Value), w)
	if err != nil {
		return err
	}
	if in.Delete {
		s.held.delete(h.id, in.Key)
	} else {
		w.held.write = ref
		s.held.hold(in.Key, w.held)
		s.setExpiry()
	}
	in = s.held.current(in.Key)
	in.Ref = ref
	s.mesh.Submit(in)
	return nil
}

// accept returns the reference for a write, unless the applications write too fast. The caller holds s.mu.
func (s *Service) accept(uid uint32, bytes int, w write) (ref uint64, err *api.Error) {
	if s.closed {
		return 0, api.ErrShuttingDown()
	}
	var ok bool
	if w.at, ok = s.pace.Take(time.Now(), uid, bytes); !ok {
		return 0, api.Errorf(api.WritesTooFast, "the applications on this node write too many entries; the maximum is %d entries and %d bytes per second", WritesPerSecond, BytesPerSecond)
	}
	s.lastRef++
	s.writes[s.lastRef] = &w
	return s.lastRef, nil
}

// written ends a write.
func (s *Service) written(out protocol.StateWritten) {
	s.mu.Lock()
	w := s.writes[out.Ref]
	delete(s.writes, out.Ref)
	if w != nil && w.held != nil && out.Err != "" {
		s.held.refused(w.key, w.held, w.before)
		s.rewrite([]string{w.key})
		s.setExpiry()
	}
	s.mu.Unlock()
	if w == nil { // the application does not wait for it
		return
	}
	var err *api.Error
	switch {
	case out.Invalid:
		err = api.Errorf(api.BadRequest, "%s", out.Err)
	case out.Err != "":
		err = api.Errorf(api.StateFull, "%s", out.Err)
	}
	if early := time.Until(w.at); early > 0 {
		time.AfterFunc(early, func() { w.done(err) })
		return
	}
	w.done(err)
}

// rewrite gives entries of this node the value of their latest holder, and deletes those without one. The caller holds s.mu.
func (s *Service) rewrite(keys []string) {
	for _, key := range keys {
		s.mesh.Submit(s.held.current(key))
	}
}

// setExpiry sets the timer for the next entry that expires. The caller holds s.mu.
func (s *Service) setExpiry() {
	at := s.held.expiry.First()
	switch {
	case at.IsZero() || s.closed:
	case s.expiry == nil:
		s.expiry = time.AfterFunc(time.Until(at), s.expire)
	default:
		s.expiry.Reset(time.Until(at))
	}
}

func (s *Service) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rewrite(s.held.expired(time.Now()))
	s.setExpiry()
}

// wait starts a write and waits for its end.
func wait(ctx context.Context, start func(done func(*api.Error)) *api.Error) error {
	result := make(chan *api.Error, 1)
	if err := start(func(err *api.Error) { result <- err }); err != nil {
		return err
	}
	select {
	case err := <-result:
		if err != nil {
			return err
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// PutEntry writes an entry that does not end with the application.
func (s *Service) PutEntry(ctx context.Context, r *starlingv1.PutEntryRequest) (*starlingv1.PutEntryResponse, error) {
	uid := api.UserOf(ctx)
	in, err := s.checkPut(uid, r.GetBucket(), r.GetKey(), r.GetValue())
	if err != nil {
		return nil, err
	}
	if Policy(r.GetPolicy()) != Owned {
		if _, err := s.awaitEntries(ctx); err != nil {
			return nil, err
		}
	}
	policy, err := s.policy(r.GetBucket(), r.GetKey(), Policy(r.GetPolicy()))
	if err != nil {
		return nil, err
	}
	out := &starlingv1.PutEntryResponse{Policy: string(policy), Keep: r.GetKeep()}
	defer func() { out.Sequence = s.sequenceOf(r.GetBucket(), r.GetKey()) }()
	if policy != Owned {
		return out, s.putShared(ctx, policy, in, r)
	}
	keep, err := api.Duration("keep", r.GetKeep(), keepDefault, keepMax)
	if err != nil {
		return nil, err
	}
	out.Keep = keep.String()
	return out, wait(ctx, func(done func(*api.Error)) *api.Error {
		return s.submit(in, &Holder{uid: uid}, time.Now().Add(keep), done)
	})
}

// DeleteEntry deletes an entry of this node, or one that belongs to no node.
func (s *Service) DeleteEntry(ctx context.Context, r *starlingv1.DeleteEntryRequest) (*starlingv1.DeleteEntryResponse, error) {
	err := wait(ctx, func(done func(*api.Error)) *api.Error {
		return s.delete(ctx, &Holder{uid: api.UserOf(ctx)}, r.GetBucket(), r.GetKey(), done)
	})
	return &starlingv1.DeleteEntryResponse{Sequence: s.sequenceOf(r.GetBucket(), r.GetKey())}, err
}

// HoldEntry writes an entry that exists until ctx ends.
func (s *Service) HoldEntry(ctx context.Context, r *starlingv1.HoldEntryRequest, send func(*starlingv1.HoldEntryResponse) error) error {
	ctx, end, refused := s.begin(ctx)
	if refused != nil {
		return refused
	}
	defer end()
	h := s.NewHolder(api.UserOf(ctx))
	defer h.Close()
	if err := wait(ctx, func(done func(*api.Error)) *api.Error {
		return h.Put(r.GetBucket(), r.GetKey(), r.GetValue(), done)
	}); err != nil {
		return err
	}
	if err := send(&starlingv1.HoldEntryResponse{Sequence: s.sequenceOf(r.GetBucket(), r.GetKey())}); err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
