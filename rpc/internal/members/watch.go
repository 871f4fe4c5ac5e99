package members

import (
	"context"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/buckets"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const watchersMax = 1024

// Watcher follows the member list. It compares the list with the one that it returned before. Therefore it needs no queue, however
// slowly its updates are read.
type Watcher struct {
	svc   *Service
	uid   uint32
	ready chan struct{} // has a value when the members have changed; capacity 1
	seen  *List         // nil before the first update
}

// NewWatcher returns a new watcher. The caller must close it.
func (s *Service) NewWatcher(ctx context.Context) (*Watcher, *api.Error) {
	uid := api.UserOf(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, api.ErrShuttingDown()
	}
	if !s.watchesOf.Take(uid) {
		return nil, api.Errorf(api.TooManyWatchers, "the applications of uid %d have %d open member watches and cannot have more; share one watch within a process", uid, s.watchesOf.Of(uid))
	}
	w := &Watcher{svc: s, uid: uid, ready: make(chan struct{}, 1)}
	s.watchers[w] = struct{}{}
	idle.Wake(w.ready)
	return w, nil
}

// Close ends the watch.
func (w *Watcher) Close() {
	w.svc.mu.Lock()
	defer w.svc.mu.Unlock()
	delete(w.svc.watchers, w)
	w.svc.watchesOf.Give(w.uid)
}

// next returns all members at first, and later the changes up to the list l, or nil if there are none.
func (w *Watcher) next(l *List) *starlingv1.WatchMembersResponse {
	u := &starlingv1.WatchMembersResponse{Revision: uint32(l.Roster.Revision)}
	if w.seen == nil {
		for _, i := range l.byName {
			if isUp(l.Roster.Members[i]) {
				u.Members = append(u.Members, l.Describe(i))
			}
		}
	} else if w.seen.Roster != l.Roster {
		u.Changes = w.svc.lists.Changes(w.seen, l)
	}
	w.seen = l
	if len(u.GetMembers())+len(u.GetChanges()) == 0 {
		return nil
	}
	return u
}

// Wait waits until the members may have changed.
func (w *Watcher) Wait(ctx context.Context) error {
	select {
	case <-w.ready:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	w.svc.mu.Lock()
	defer w.svc.mu.Unlock()
	if w.svc.closed {
		return api.ErrShuttingDown()
	}
	return nil
}

// Watch sends the members and then their changes, until ctx ends or send returns an error.
func (s *Service) Watch(ctx context.Context, send func(*starlingv1.WatchMembersResponse) error) error {
	w, refused := s.NewWatcher(ctx)
	if refused != nil {
		return refused
	}
	defer w.Close()
	if err := buckets.Await(ctx, s.cfg.Life, life.Members, 0); err != nil { // otherwise a restart would look like the end of all members
		return err
	}
	for {
		if err := w.Wait(ctx); err != nil {
			return err
		}
		if u := w.next(s.List()); u != nil {
			if err := send(u); err != nil {
				return err
			}
		}
	}
}

// Watchers returns the number of open watches.
func (s *Service) Watchers() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watchers)
}
