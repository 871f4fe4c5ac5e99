package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"

	"github.com/starlingmesh/starling/internal/base/idle"
)

// Mirror is a copy of a bucket. Reading it needs no request. While there is no connection to the sidecar, it keeps the last entries. Its
// methods are safe for concurrent use.
type Mirror struct {
	bucket     string
	created    time.Time
	isRequired bool          // the application gets it only when it is filled
	filled     chan struct{} // closed when the sidecar has sent all entries for the first time
	ended      chan struct{} // closed when the copy is no longer updated

	mu      sync.RWMutex        // guards the rest
	entries map[string][]Entry  // the lists are never changed
	lost    map[string][]Entry  // the same for values that have lost
	missing map[string]struct{} // keys that a complete list, which arrives in parts, does not have yet
	watches map[*mirrorWatch]struct{}
	lacks   string // WatchEntriesResponse.Incomplete of the last update

	sequence uint64        // of the last write of the node that the copy has
	advanced chan struct{} // closed when sequence changes
}

// mirrorWatch is a loop over the changes. A key that changes often is stored once, so a slow loop needs no queue.
type mirrorWatch struct {
	changed map[string]struct{}
	ready   chan struct{} // has a value when there may be changed keys; capacity 1
}

// Incomplete returns why entries can be missing or outdated: the local node has not received those of the other nodes. The copy then keeps
// the keys that it had before. Usually the result is empty.
func (m *Mirror) Incomplete() string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.lacks
}

func (m *Mirror) setIncomplete(why string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lacks = why
}

func (m *Mirror) isFilled() bool {
	select {
	case <-m.filled:
		return true
	default:
		return false
	}
}

// Get returns the entries of all nodes with this key, sorted by node ID. The caller must not change the list.
func (m *Mirror) Get(key string) []Entry {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.entries[key]
}

// Lost returns the values of a key that have lost against one that was written at the same time, see Put. The newest is the first.
// An entry without a value is a deletion. Compare Entry.NodeID with Client.Node to find the writes of this node. The list is empty after the
// next write of the key. The caller must not change it.
func (m *Mirror) Lost(key string) []Entry {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.lost[key]
}

// Value returns the value of a setting or a counter. ok is false if there is none. If the key has several entries, it is that of the first one.
func (m *Mirror) Value(key string) (value Payload, ok bool) {
	if entries := m.Get(key); len(entries) > 0 {
		return entries[0].Value, true
	}
	return Payload{}, false
}

// All returns the entries of all nodes by key. The caller can change the map, but not the lists.
func (m *Mirror) All() map[string][]Entry {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.entries)
}

// Changes yields each key of the bucket, and then each key whose entries have changed, until ctx ends or the copy is no longer updated. Get
// returns the present entries. If the loop is slow, it can miss intermediate values, but never the last one.
func (m *Mirror) Changes(ctx context.Context) iter.Seq[string] {
	return func(yield func(string) bool) {
		w := &mirrorWatch{changed: map[string]struct{}{}, ready: make(chan struct{}, 1)}
		m.mu.Lock()
		m.watches[w] = struct{}{}
		for key := range m.entries {
			w.add(key)
		}
		m.mu.Unlock()
		defer func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			delete(m.watches, w)
		}()
		for {
			m.mu.Lock()
			changed := w.changed
			w.changed = map[string]struct{}{} // a cleared map keeps its size, and so the cost of a loop over it
			m.mu.Unlock()
			for _, key := range slices.Sorted(maps.Keys(changed)) {
				if ctx.Err() != nil || !yield(key) {
					return
				}
			}
			select {
			case <-w.ready:
			case <-m.ended:
				return
			case <-ctx.Done():
				return
			}
		}
	}
}

func (w *mirrorWatch) add(key string) {
	w.changed[key] = struct{}{}
	idle.Wake(w.ready)
}

// update applies the changes of an update. After a reconnection, the first updates have all entries.
func (m *Mirror) update(u *starlingv1.WatchEntriesResponse) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if u.GetIncomplete() != "" || !u.GetMore() {
		m.lacks = u.GetIncomplete()
	}
	if u.GetReset_() {
		m.missing = map[string]struct{}{}
		for _, known := range []map[string][]Entry{m.entries, m.lost} {
			for key := range known {
				m.missing[key] = struct{}{}
			}
		}
	}
	for _, c := range u.GetChanges() {
		delete(m.missing, c.GetKey())
		m.set(c)
	}
	if u.GetMore() {
		return
	}
	for key := range m.missing {
		m.set(&starlingv1.KeyChange{Key: key})
	}
	m.missing, m.sequence = nil, u.GetSequence()
	close(m.advanced)
	m.advanced = make(chan struct{})
	if !m.isFilled() {
		close(m.filled)
	}
}

// awaitMirrors waits until the client's mirrors of the bucket have a write, for at most callTimeout. The write has succeeded in any case.
func (b *Bucket) awaitMirrors(ctx context.Context, sequence uint64) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for key := range b.client.mirrors.Range {
		if m, ok := key.(*Mirror); ok && m.bucket == b.name && (m.isRequired || m.isFilled()) {
			m.await(ctx, sequence)
		}
	}
}

func (m *Mirror) await(ctx context.Context, sequence uint64) {
	for {
		m.mu.RLock()
		has, advanced := m.sequence >= sequence, m.advanced
		m.mu.RUnlock()
		if has {
			return
		}
		select {
		case <-advanced:
		case <-m.ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (m *Mirror) set(c *starlingv1.KeyChange) {
	setEntries(m.entries, c.GetKey(), c.GetEntries())
	setEntries(m.lost, c.GetKey(), c.GetLost())
	for w := range m.watches {
		w.add(c.GetKey())
	}
}

func setEntries(all map[string][]Entry, key string, entries []*starlingv1.Entry) {
	if len(entries) == 0 {
		delete(all, key)
	} else {
		all[key] = convertAll(entries, entry)
	}
}
