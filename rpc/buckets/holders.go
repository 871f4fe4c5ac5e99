package buckets

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/base/quota"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
)

// UserBytes limits the entries of one user. Package quota leaves the rest of the node's limit to other users.
const UserBytes = protocol.MaxStateOwner / 4 * 3

// holdings knows which local applications hold which entries of this node. An entry has the latest value of its holders, and exists while
// it has one. After each change, the caller writes what current returns.
type holdings struct {
	entries map[string][]*holding          // the latest is the last; all are of one user
	of      map[uint64]map[string]*holding // by holder and key
	bytes   map[uint32]int                 // by user
	total   int                            // bytes
	expiry  deadline.Queue[string]
}

// holding is the value of one holder for a key.
type holding struct {
	uid    uint32
	holder uint64    // 0: it expires
	until  time.Time // if it expires
	value  string
	write  uint64 // the reference of the write
	timer  *deadline.Timer[string]
}

func newHoldings() holdings {
	return holdings{entries: map[string][]*holding{}, of: map[uint64]map[string]*holding{}, bytes: map[uint32]int{}}
}

// allows returns an error if a holder may not write an entry of this size, or delete it (0).
func (h *holdings) allows(uid uint32, holder uint64, key string, bytes int) *api.Error {
	if all := h.entries[key]; len(all) > 0 && all[0].uid != uid {
		return api.Errorf(api.NotAllowed, "the entry %s on this node belongs to an application of uid %d; use another key", key, all[0].uid)
	}
	if old := h.of[holder][key]; old != nil {
		bytes -= protocol.StateSize(key, old.value)
	}
	if limit := quota.Limit(UserBytes, h.total-h.bytes[uid]); bytes > 0 && h.bytes[uid]+bytes > limit {
		return api.Errorf(api.StateFull, "the entries of uid %d on this node have %d bytes and cannot have more than %d; delete some of them", uid, h.bytes[uid], limit)
	}
	return nil
}

// hold sets the value of a holder.
func (h *holdings) hold(key string, e *holding) {
	h.release(e.holder, key)
	h.insert(key, e, len(h.entries[key]))
}

func (h *holdings) insert(key string, e *holding, at int) {
	h.entries[key] = slices.Insert(h.entries[key], at, e)
	if h.of[e.holder] == nil {
		h.of[e.holder] = map[string]*holding{}
	}
	h.of[e.holder][key] = e
	h.count(e.uid, protocol.StateSize(key, e.value))
	if e.holder == 0 {
		e.timer = &deadline.Timer[string]{Owner: key}
		h.expiry.Set(e.timer, e.until)
	}
}

func (h *holdings) count(uid uint32, bytes int) {
	h.total += bytes
	if h.bytes[uid] += bytes; h.bytes[uid] == 0 {
		delete(h.bytes, uid)
	}
}

// has reports whether a holder can delete an entry. One without an ID can delete that of any holder.
func (h *holdings) has(holder uint64, key string) bool {
	return h.of[holder][key] != nil || holder == 0 && len(h.entries[key]) > 0
}

// current returns the write that gives a key the value that it must have.
func (h *holdings) current(key string) protocol.WriteState {
	all := h.entries[key]
	if len(all) == 0 {
		return protocol.WriteState{Key: key, Delete: true}
	}
	return protocol.WriteState{Key: key, Value: all[len(all)-1].value}
}

// refused undoes a write that the overlay has refused, unless its holder has written or ended since. before is the holder's earlier value, or nil.
func (h *holdings) refused(key string, e, before *holding) {
	if h.of[e.holder][key] != e {
		return
	}
	h.release(e.holder, key)
	if before != nil {
		at, _ := slices.BinarySearchFunc(h.entries[key], before.write, func(o *holding, write uint64) int { return cmp.Compare(o.write, write) })
		h.insert(key, before, at)
	}
}

// release forgets the value of a holder if it has one.
func (h *holdings) release(holder uint64, key string) {
	e := h.of[holder][key]
	if e == nil {
		return
	}
	if h.entries[key] = slices.DeleteFunc(h.entries[key], func(o *holding) bool { return o == e }); len(h.entries[key]) == 0 {
		delete(h.entries, key)
	}
	if delete(h.of[holder], key); len(h.of[holder]) == 0 {
		delete(h.of, holder)
	}
	if e.timer != nil {
		h.expiry.Set(e.timer, time.Time{})
	}
	h.count(e.uid, -protocol.StateSize(key, e.value))
}

// delete forgets the value of a holder, or all values if the holder has no ID.
func (h *holdings) delete(holder uint64, key string) {
	for _, e := range slices.Clone(h.entries[key]) {
		if holder == 0 || e.holder == holder {
			h.release(e.holder, key)
		}
	}
}

// end forgets all values of a holder, and returns their keys.
func (h *holdings) end(holder uint64) []string {
	keys := slices.Collect(maps.Keys(h.of[holder]))
	for _, key := range keys {
		h.release(holder, key)
	}
	return keys
}

// expired forgets all values whose time is over, and returns their keys.
func (h *holdings) expired(now time.Time) (keys []string) {
	for t := h.expiry.Due(now); t != nil; t = h.expiry.Due(now) {
		h.release(0, t.Owner)
		keys = append(keys, t.Owner)
	}
	return keys
}
