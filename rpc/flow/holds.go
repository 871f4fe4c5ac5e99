package flow

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Holds has the notices that this node has received as a source. A hold expires after Patience unless it is renewed. The zero value is
// ready for use.
type Holds struct {
	byAddress map[string][]*hold
	count     int
}

// Holder is a queue of an application on a node.
type Holder struct {
	Node        peer.ID
	Queue       uint64 // unique on the node
	Application string
}

type hold struct {
	Holder
	allowed int // bytes; negative after a large message
	reserve int // see Notice; negative after a large message
	hasRoom bool
	only    Filter
	until   time.Time
}

const (
	// holdsMax limits the holds of all nodes. Further ones are ignored.
	holdsMax = 4096
	// filtersMax limits the holds that keep their Filter. Further ones concern all addresses.
	filtersMax = 256
	// allowedMax limits the bytes that a source can save up.
	allowedMax = windowMin
	// OverdueAfter is the time without progress after which a message that would fail at its timeout is overdue.
	OverdueAfter = 2 * time.Second
)

// Notice handles a notice of a holder.
func (h *Holds) Notice(now time.Time, by Holder, n Notice) {
	list := h.byAddress[n.Address]
	i := slices.IndexFunc(list, func(o *hold) bool { return o.Holder == by })
	if n.Address != "" || len(list) >= filtersMax {
		n.Only = ""
	}
	switch {
	case i >= 0 && n.Release:
		list[i].until = now
	case i >= 0 && now.Before(list[i].until):
		o := list[i]
		o.allowed, o.reserve = min(o.allowed+n.Allow, allowedMax), min(o.reserve, 0)+n.Reserve
		o.hasRoom, o.only, o.until = n.HasRoom, n.Only, now.Add(Patience)
	case n.Release:
	case i >= 0:
		*list[i] = hold{by, n.Allow, n.Reserve, n.HasRoom, n.Only, now.Add(Patience)}
	case h.count < holdsMax:
		if h.byAddress == nil {
			h.byAddress = map[string][]*hold{}
		}
		h.byAddress[n.Address] = append(list, &hold{by, n.Allow, n.Reserve, n.HasRoom, n.Only, now.Add(Patience)})
		h.count++
	}
}

// Expire forgets the holds that have ended. It reports whether some are left.
func (h *Holds) Expire(now time.Time) bool {
	h.count = 0
	for address, list := range h.byAddress { // any order: each entry is independent
		h.byAddress[address] = slices.DeleteFunc(list, func(o *hold) bool { return !now.Before(o.until) })
		h.count += len(h.byAddress[address])
	}
	maps.DeleteFunc(h.byAddress, func(_ string, list []*hold) bool { return len(list) == 0 })
	return h.count > 0
}

// Message describes a message for Holds.
type Message struct {
	Address string
	To      []peer.ID // nil: any node
	Urgency
}

// Urgency has the reasons for which a message can use the spare room of a receiver.
type Urgency struct {
	HasBacklog bool // the sending application has one, so a handler may wait for the message
	IsOverdue  bool // see OverdueAfter
}

// each calls f with the holds that concern a message.
func (h *Holds) each(now time.Time, m Message, f func(*hold)) {
	if h.count == 0 {
		return
	}
	for _, address := range [...]string{m.Address, ""} {
		for _, o := range h.byAddress[address] {
			if now.Before(o.until) && (m.To == nil || slices.Contains(m.To, o.Node)) && o.only.MayHave(m.Address) {
				f(o)
			}
		}
	}
}

// Wait returns how long a message must wait at most unless a notice arrives, and for which holder.
func (h *Holds) Wait(now time.Time, m Message) (wait time.Duration, by Holder) {
	h.each(now, m, func(o *hold) {
		passes := o.allowed > 0 || m.HasBacklog && o.reserve > 0 || m.IsOverdue && o.hasRoom
		if left := o.until.Sub(now); !passes && left > wait {
			wait, by = left, o.Holder
		}
	})
	return wait, by
}

// Send counts a message that did not have to wait.
func (h *Holds) Send(now time.Time, m Message, bytes int) {
	h.each(now, m, func(o *hold) {
		switch {
		case o.allowed > 0:
			o.allowed -= bytes
		case m.HasBacklog && o.reserve > 0:
			o.reserve -= bytes
		default: // it is overdue, and the next notice shows whether there is still room
			o.hasRoom = false
		}
	})
}
