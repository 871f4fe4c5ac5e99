package buckets

import (
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/deadline"
	"github.com/starlingmesh/starling/internal/quota"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// UserBytes limits the entries of one user. Package quota leaves the rest of the node's limit to other users.
const UserBytes = protocol.MaxStateOwner / 4 * 3

// holdings knows which entries of this node belong to which local application. The caller deletes the entries whose keys it returns.
type holdings struct {
	entries map[string]*holding
	of      map[uint64]map[string]struct{} // keys by holder
	bytes   map[uint32]int                 // by user
	total   int                            // bytes
	expiry  deadline.Queue[string]
}

// holding is an entry.
type holding struct {
	uid    uint32
	holder uint64 // 0: the entry expires
	bytes  int
	write  uint64 // the reference of the last write
	timer  *deadline.Timer[string]
}

func newHoldings() holdings {
	return holdings{entries: map[string]*holding{}, of: map[uint64]map[string]struct{}{}, bytes: map[uint32]int{}}
}

// allows returns an error if a user may not write an entry of this size, or delete it (0).
func (h *holdings) allows(uid uint32, key string, bytes int) *api.Error {
	old := h.entries[key]
	if old == nil {
		old = &holding{uid: uid}
	}
	if old.uid != uid {
		return api.Errorf(api.NotAllowed, "the entry %s on this node belongs to an application of uid %d; use another key", key, old.uid)
	}
	limit := quota.Limit(UserBytes, h.total-h.bytes[uid])
	if grows := bytes - old.bytes; grows > 0 && h.bytes[uid]+grows > limit {
		return api.Errorf(api.StateFull, "the entries of uid %d on this node have %d bytes and cannot have more than %d; delete some of them", uid, h.bytes[uid], limit)
	}
	return nil
}

// hold makes a holder responsible for an entry, in place of an earlier one. If the holder is 0, the entry ends at the given time unless
// hold is called again.
func (h *holdings) hold(key string, e holding, until time.Time) {
	h.release(key)
	e.timer = &deadline.Timer[string]{Owner: key}
	h.entries[key] = &e
	h.bytes[e.uid] += e.bytes
	h.total += e.bytes
	if e.holder == 0 {
		h.expiry.Set(e.timer, until)
		return
	}
	if h.of[e.holder] == nil {
		h.of[e.holder] = map[string]struct{}{}
	}
	h.of[e.holder][key] = struct{}{}
}

// has reports whether the holder is responsible for the entry.
func (h *holdings) has(holder uint64, key string) bool {
	_, ok := h.of[holder][key]
	return ok
}

// refused forgets a new entry that the overlay has refused, unless there was another write for it since.
func (h *holdings) refused(key string, write uint64) {
	if e := h.entries[key]; e != nil && e.write == write {
		h.release(key)
	}
}

// release forgets an entry if there is one.
func (h *holdings) release(key string) {
	e := h.entries[key]
	if e == nil {
		return
	}
	delete(h.entries, key)
	h.expiry.Set(e.timer, time.Time{})
	if delete(h.of[e.holder], key); len(h.of[e.holder]) == 0 {
		delete(h.of, e.holder)
	}
	h.total -= e.bytes
	if h.bytes[e.uid] -= e.bytes; h.bytes[e.uid] == 0 {
		delete(h.bytes, e.uid)
	}
}

// end returns the keys of all entries of a holder, and forgets them.
func (h *holdings) end(holder uint64) (keys []string) {
	for key := range h.of[holder] {
		keys = append(keys, key)
	}
	for _, key := range keys {
		h.release(key)
	}
	return keys
}

// expired returns the keys of all entries whose time is over, and forgets them.
func (h *holdings) expired(now time.Time) (keys []string) {
	for t := h.expiry.Due(now); t != nil; t = h.expiry.Due(now) {
		h.release(t.Owner)
		keys = append(keys, t.Owner)
	}
	return keys
}
