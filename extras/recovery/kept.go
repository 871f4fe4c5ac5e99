package recovery

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// keptOverhead is the memory for a request beyond its texts.
	keptOverhead = 384
	// placeBytes is the memory for its place in one debt.
	placeBytes = 40
)

// A Request is what a repetition sends. It is never changed.
type Request struct {
	protocol.Request

	User     uint32
	Timeout  time.Duration
	IsUnsent bool // its call was never made
}

// kept is a request in one or more debts.
type kept struct {
	Request

	id    digest
	at    time.Time // the end of its call
	debts int       // that have it
}

func newKept(now time.Time, r *Request) *kept {
	k := &kept{Request: *r, id: r.digest(), at: now}
	k.Payload = bytes.Clone(r.Payload) // the original can be a part of a much larger buffer
	return k
}

func (k *kept) size() int {
	const tagSize = 32
	size := keptOverhead + len(k.Method) + len(k.ContentType) + len(k.Payload)
	for _, tag := range k.Meta {
		size += tagSize + len(tag.Key) + len(tag.Value)
	}
	return size
}

// digest is equal for requests of which an instance needs only one.
type digest [16]byte

func (r *Request) digest() digest {
	h := sha256.New()
	fmt.Fprintf(h, "%d %q %q %q ", r.User, r.Method, r.ContentType, r.Meta)
	h.Write(r.Payload)
	return digest(h.Sum(nil))
}

// keep adds a request to a debt, unless an equal one waits. One that is on its way may have run before the change that
// this one is for.
func (m *Machine) keep(now time.Time, d *debt, request *kept, missed Mark) {
	d.Mark = d.plus(missed)
	if d.isWaiting[request.id] {
		return
	}
	d.isWaiting[request.id] = true
	d.waiting = append(d.waiting, request)
	if request.debts == 0 {
		m.stats.KeptBytes += request.size()
	}
	request.debts++
	d.bytes += request.size()
	m.stats.KeptBytes += placeBytes
	// The backlog of a sick instance must not cost a healthy one its cache.
	for m.stats.KeptBytes > m.keptBytesMax {
		largest := slices.MaxFunc(m.sortedDebts(), func(a, b *debt) int { return cmp.Compare(a.bytes, b.bytes) })
		m.giveUp(now, largest, whyBytes)
	}
}

// keepAgain lets a request wait again after a failure. It comes last, so that one which always fails blocks no other.
func (m *Machine) keepAgain(d *debt, request *kept) {
	if !d.isWaiting[request.id] {
		d.isWaiting[request.id] = true
		d.waiting = append(d.waiting, request)
		return
	}
	// The older one stays, or else a request that is sent again and again would never reach the limit of age.
	n := slices.IndexFunc(d.waiting, func(other *kept) bool { return other.id == request.id })
	if request.at.Before(d.waiting[n].at) {
		request, d.waiting[n] = d.waiting[n], request
	}
	m.release(d, request)
}

// release returns the memory of a request that a debt no longer has.
func (m *Machine) release(d *debt, request *kept) {
	d.bytes -= request.size()
	m.stats.KeptBytes -= placeBytes
	request.debts--
	if request.debts == 0 {
		m.stats.KeptBytes -= request.size()
	}
}
