package client

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/batch"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Messages that are sent with NoWait, in a row and to one address, form a batch. The batch is open for more of them until the writer of the
// session sends it. It does that at once, unless the sidecar has not accepted the previous batch to this address yet: the messages would
// wait for that anyway.

// batchMessages is the maximum number of messages in a batch.
const batchMessages = 1024

// message has the arguments of Publish, Abcast or Cast.
type message struct {
	cast                bool
	node, method, topic string
	payload             Payload
}

// address is what the messages of a batch have in common.
type address struct {
	cast, byKey, exceptSelf bool
	method, topic           string
	node, group             string // of a cast; node can be a key
	contentType, metadata   string
}

// address stores the address of a message in to. It returns false if the options exclude a batch.
func (o *callOptions) address(m *message, to *address) bool {
	*to = address{cast: m.cast, method: m.method, topic: m.topic, node: m.node, contentType: m.payload.ContentType}
	if len(o.metadata) > 0 {
		var text []byte
		for _, key := range slices.Sorted(maps.Keys(o.metadata)) {
			text = batch.Append(batch.Append(text, []byte(key)), []byte(o.metadata[key]))
		}
		to.metadata = string(text)
	}
	if !m.cast {
		to.exceptSelf = o.targets.GetExcludeSelf()
		return o.abcast.GetConfirm() == "" && selectsAll(o.targets) && (o.timeout <= callTimeoutMax || o.timeout >= forever)
	}
	if o.key != "" {
		to.byKey, to.node, to.group = true, o.key, o.targets.GetGroup()
	}
	return true
}

func selectsAll(t *starlingv1.Selector) bool {
	return len(t.GetNodes()) == 0 && len(t.GetTags()) == 0 && t.GetZone() == "" && t.GetGroup() == "" && t.GetHandler() == "" && t.GetSample() == 0 &&
		!selectsInstances(t)
}

// canPack reports whether a message can begin a batch in this session. Invalid UTF-8 must cause its error at once.
func (s *session) canPack(to *address, data []byte) bool {
	return batch.Size(len(data)) <= s.batchBytes()/2 &&
		utf8.ValidString(to.method) && utf8.ValidString(to.topic) && utf8.ValidString(to.node) && utf8.ValidString(to.group)
}

func (s *session) batchBytes() int { return int(s.welcome.GetBatchBytes()) }

// setPayloads makes packed the payload of a request. The request keeps the bytes.
func setPayloads(start *starlingv1.StartCall, contentType string, packed []byte, count int) {
	if start.Count = uint32(count); count == 1 {
		start.Count = 0
		packed, _, _ = batch.Cut(packed)
	}
	if p := toPayload(Payload{Data: packed, ContentType: contentType}); start.GetCast() != nil {
		start.GetCast().Payload = p
	} else {
		start.GetAbcast().Payload = p
	}
}

// packer has the batch that is still open. window.mu guards it.
type packer struct {
	open   *posted // it has its room and its ID, but was not queued yet; can be nil
	packed []byte  // its payloads
	sealed *posted // the previous batch, until the sidecar has responded

	// join evaluates the options in these fields, so that it allocates nothing.
	options callOptions
	targets starlingv1.Selector
}

// join adds a message to the open batch. It returns false if the message has no NoWait, or cannot be in this batch.
func (w *window) join(ctx context.Context, m *message, opts []CallOption) bool {
	if len(opts) == 0 || ctx.Err() != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.open
	if p == nil || w.refused > 0 || len(w.again) > 0 ||
		p.messages == batchMessages || len(w.packed)+batch.Size(len(m.payload.Data)) > p.session.batchBytes() {
		return false
	}
	o := &w.options // only the fields that apply to messages are reset
	w.targets = starlingv1.Selector{}
	o.timeout, o.targets, o.metadata, o.key, o.noWait, o.abcast.Confirm = 0, &w.targets, nil, "", false, ""
	for _, set := range opts {
		set(o)
	}
	var to address
	if !o.noWait || !o.address(m, &to) || to != p.to {
		return false
	}
	w.packed = batch.Append(w.packed, m.payload.Data)
	p.messages++
	p.timeout = max(p.timeout, callTimeout, min(o.timeout, callTimeoutMax)) // the deadline of one message must not end the others
	return true
}

// openBatch begins a batch with its first message.
func (w *window) openBatch(p *posted, data []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.answered { // the session has ended
		return
	}
	w.sealLocked()
	w.open, w.packed = p, batch.Append(w.packed[:0], data)
	if w.isDueLocked() {
		p.session.wakeWriter()
	}
}

func (w *window) isDueLocked() bool {
	return w.open != nil && (w.sealed == nil || w.sealed.to != w.open.to)
}

// sealIfDue queues the open batch, unless it waits for the previous one.
func (w *window) sealIfDue() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isDueLocked() {
		w.queueLocked()
	}
}

// seal sends the open batch, so that no later frame overtakes it.
func (w *window) seal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sealLocked()
}

func (w *window) sealLocked() {
	if p := w.open; p != nil {
		w.queueLocked()
		p.session.wakeWriter()
	}
}

// queueLocked gives the open batch to the connection, and releases the room that it has not used.
func (w *window) queueLocked() {
	p := w.open
	w.open, w.sealed = nil, p
	setPayloads(p.start, p.to.contentType, bytes.Clone(w.packed), p.messages)
	if p.messages > 1 {
		setTimeout(p.start, p.timeout)
	}
	frame := &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Start{Start: p.start}}
	if err := p.session.queue(frame); err != nil { // canPack has checked the texts
		p.session.end(err)
	}
	if p.weight < windowBytes {
		used := max(p.weight-int64(p.session.batchBytes()-len(w.packed)), p.session.weightMin())
		w.room.Release(p.weight - used)
		p.weight = used
	}
}

// forgetLocked is called when a batch has ended.
func (w *window) forgetLocked(p *posted) {
	p.answered = true
	switch p {
	case w.open:
		w.open = nil
	case w.sealed:
		if w.sealed = nil; w.open != nil {
			w.open.session.wakeWriter()
		}
	}
}
