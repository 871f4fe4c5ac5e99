package receiver

import (
	"container/list"

	"github.com/starlingmesh/starling/overlay/peer"
)

// finishedCalls orders the records of the calls for which this node has no more work. A caller releases only the calls
// below its oldest open one, so all calls after a slow one collect here, and the oldest must make room. The window
// still knows a dropped call, so it does not run again, and a caller that asks for it learns that it may have run.
type finishedCalls struct {
	// Both lists hold *call in the order of finishing. The callers still need the results in unfetched.
	fetched, unfetched list.List
	bytes              int
}

// finishedPlace is the place of a call among the finished ones. It is zero while the call is open.
type finishedPlace struct {
	list    *list.List
	element *list.Element
	bytes   int
}

// recordBytes is the memory of a call with its places in the tables, without the fields that vary in size.
const recordBytes = 2 << 10

// memory returns the approximate size of a record. Its reply counts for Config.KeptBytes instead.
func (c *call) memory() int {
	ids := len(c.Select.IDs) + len(c.Excluded) + len(c.ExcludedNames)
	bytes := recordBytes + ids*peer.IDLen + len(c.result.Reason)
	for _, m := range c.Request.Meta {
		bytes += len(m.Key) + len(m.Value)
	}
	return bytes
}

// update moves a call to the list that fits its state.
func (f *finishedCalls) update(c *call) {
	to := &f.fetched
	if c.isUnfetched {
		to = &f.unfetched
	}
	if c.open || c.finished.list == to {
		return
	}
	f.remove(c)
	c.finished = finishedPlace{list: to, element: to.PushBack(c), bytes: c.memory()}
	f.bytes += c.finished.bytes
}

func (f *finishedCalls) remove(c *call) {
	if p := c.finished; p.list != nil {
		p.list.Remove(p.element)
		f.bytes -= p.bytes
		c.finished = finishedPlace{}
	}
}

// release is called when the caller need not fetch a call's reply any more, because it was sent or discarded.
func (f *finishedCalls) release(c *call) {
	c.isUnfetched = false
	f.update(c)
}

// next returns the call to drop first, or nil.
func (f *finishedCalls) next() *call {
	for _, l := range []*list.List{&f.fetched, &f.unfetched} {
		if l.Len() > 0 {
			c, _ := l.Front().Value.(*call)
			return c
		}
	}
	return nil
}
