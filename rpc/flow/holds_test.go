package flow

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

var (
	receiver = Holder{Node: slow}
	plain    = Message{Address: "busy"}
	response = Message{Address: "busy", HasBacklog: true}
)

// heldWith returns the holds of a sender that has received some notices for the topic busy.
func heldWith(notices ...Notice) *Holds {
	h := &Holds{}
	for _, n := range notices {
		n.Source = busy
		h.Notice(start, receiver, n)
	}
	return h
}

func (h *Holds) waitOf(m Message) time.Duration {
	wait, _ := h.Wait(start, m)
	return wait
}

// sendAll returns the number of chunks that pass, at most 100.
func (h *Holds) sendAll(now time.Time, m Message) (chunks int) {
	for ; chunks < 100; chunks++ {
		if wait, _ := h.Wait(now, m); wait > 0 {
			break
		}
		h.Send(now, m, chunk)
	}
	return chunks
}

func TestAReleaseEndsAHoldAtOnce(t *testing.T) {
	want(t, "the wait", heldWith(Notice{}, Notice{Release: true}).waitOf(plain), 0)
}

func TestAHoldConcernsACastToItsNode(t *testing.T) {
	want(t, "the wait", heldWith(Notice{}).waitOf(Message{Address: "busy", To: []peer.ID{slow}}), Patience)
}

func TestAMessageWaitsForTheHoldThatWasRenewedLast(t *testing.T) {
	h := heldWith(Notice{})
	h.Notice(start, Holder{Node: fast}, Notice{Source: busy})
	h.Notice(start.Add(TickEvery), receiver, Notice{Source: busy})

	wait, by := h.Wait(start.Add(TickEvery), plain)
	want(t, "the wait", wait, Patience)
	want(t, "the holder", by, receiver)
	want(t, "a hold outlasts the first notice", h.Expire(start.Add(Patience)), true)

	h.Expire(start.Add(2 * Patience))
	want(t, "addresses in memory after the last hold", len(h.byAddress), 0)
}

func TestASourceSavesUpALimitedAllowanceAndNoReserve(t *testing.T) {
	small := Notice{Allow: chunk}
	large := Notice{Allow: allowedMax}
	reserve := Notice{Reserve: chunk}
	want(t, "chunks for two small allowances", heldWith(small, small).sendAll(start, plain), 2)
	want(t, "chunks for two large ones", heldWith(large, large).sendAll(start, plain), allowedMax/chunk)
	want(t, "chunks for two reserves", heldWith(reserve, reserve).sendAll(start, response), 1)
}

func TestALargeMessageIsChargedToTheNextReserve(t *testing.T) {
	h := heldWith(Notice{Reserve: chunk})
	h.Send(start, response, 3*chunk)
	h.Notice(start, receiver, Notice{Source: busy, Reserve: 3 * chunk})
	want(t, "chunks", h.sendAll(start, response), 1)
}

func TestAHoldThatHasExpiredBeginsWithoutItsOldCharges(t *testing.T) {
	h := heldWith(Notice{Allow: 1})
	h.Send(start, plain, 10*chunk)

	later := start.Add(Patience)
	h.Notice(later, receiver, Notice{Source: busy, Allow: chunk})
	want(t, "chunks", h.sendAll(later, plain), 1)
	want(t, "holds", h.count, 1)
}

func TestOnlyOneOverdueMessagePassesForEachNotice(t *testing.T) {
	m := Message{Address: "busy", IsOverdue: true}
	want(t, "chunks next to a reserve for others", heldWith(Notice{HasRoom: true, Reserve: mark}).sendAll(start, m), 1)
	m.HasBacklog = true
	want(t, "chunks of a handler without a reserve", heldWith(Notice{HasRoom: true}).sendAll(start, m), 1)
}

func TestHoldsHaveALimit(t *testing.T) {
	var h Holds
	for n := range rune(holdsMax) {
		h.Notice(start, receiver, Notice{Address: string(n)})
	}
	h.Notice(start, receiver, Notice{Source: busy})
	want(t, "the wait for an early hold", h.waitOf(Message{Address: "a"}), Patience)
	want(t, "the wait for the hold beyond the limit", h.waitOf(plain), 0)
}

func TestOnlyALimitedNumberOfHoldsOfWholeNodesKeepTheirFilter(t *testing.T) {
	other := Notice{Only: NewFilter(1, slices.Values([]string{"other"}))}
	want(t, "bytes of the filter for one topic", len(other.Only), 68)
	want(t, "the wait for the hold of a topic", heldWith(other).waitOf(plain), Patience)

	var h Holds
	for queue := range uint64(filtersMax) {
		h.Notice(start, Holder{Queue: queue}, other)
	}
	want(t, "the wait at the limit", h.waitOf(plain), 0)
	h.Notice(start, receiver, other)
	want(t, "the wait beyond it", h.waitOf(plain), Patience)
}
