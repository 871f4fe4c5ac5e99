package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// Outgoing is a cast or an abcast of an application.
type Outgoing struct {
	Call   *protocol.StartCall // with a Ref that is not 0 when it is sent
	IsCast bool
	OneWay bool // the application waits for no confirmation
	// Expected selects the nodes that report a gap if an abcast does not arrive. It includes the targets of Call.
	Expected *protocol.Selector
	// Absent has the names of further nodes that report a gap, if Expected has IDs. They are not known as members.
	Absent  []string
	Urgency flow.Urgency
	// IsFollowed means that the sender makes up for the message on each node that does not confirm it.
	IsFollowed bool
	// IsRepeated means that it does so with a repetition. A gap would cause a needless recovery, so the address is not
	// announced.
	IsRepeated bool
}

// Address returns the topic of a message, or the address of its method.
func (o *Outgoing) Address() string {
	r := &o.Call.Request
	if r.Mode == protocol.ModeCast || r.Mode == protocol.ModeCall {
		return MethodAddress(r.Method)
	}
	return r.Method
}

// topic returns an empty string for a message to a method.
func (o *Outgoing) topic() string {
	if r := &o.Call.Request; r.Mode == protocol.ModeDeliver || r.Mode == protocol.ModeDeliverHandler {
		return r.Method
	}
	return ""
}

// IsBroadcast reports whether the message is an abcast that needs no call.
func (o *Outgoing) IsBroadcast() bool {
	sel := &o.Call.Select
	return !o.IsCast && o.OneWay && sel.MatchesAll() && (!sel.NotSelf || !o.Call.Direct)
}

// toAll returns the request that the nodes get if the message is a broadcast.
func (o *Outgoing) toAll() protocol.Request {
	if o.Call.Select.NotSelf {
		return forOthers(o.Call.Request)
	}
	return o.Call.Request
}

// Size returns the bytes of the content of a request.
func Size(r *protocol.Request) int {
	const pairSize = 16
	n := len(r.Method) + len(r.ContentType) + len(r.Payload)
	for _, pair := range r.Meta {
		n += pairSize + len(pair.Key) + len(pair.Value)
	}
	return n
}

// weightOf returns the bytes that a message counts in windows. They include the memory that its receivers need for it.
func weightOf(r *protocol.Request) int { return Size(r) + 256 + 32*int(r.Count) }

func (o *Outgoing) message() flow.Message {
	return flow.Message{Address: o.Address(), To: o.Call.Select.IDs, Urgency: o.Urgency}
}

const (
	// headerWeight is what a header counts in the window.
	headerWeight = 512
	// transfersMax limits the open calls of routes, so that the overlay has room for other calls.
	transfersMax = 768
	// endsEvery is the time for which the ends of calls are collected, and endsMax the number at which they are sent at once.
	endsEvery, endsMax = 250 * time.Millisecond, 4096
)

// transfer is a broadcast that the overlay has not numbered yet, or an open call.
type transfer struct {
	ref      uint64
	messages int
	weight   int // in the window until the broadcast has its number

	pending    []peer.ID // the targets that count in Machine.inCalls and have no result
	callWeight int
	omits      bool // it has other targets, which are silent and have no room

	// At most one of these is set.
	header  *header
	cast    *sentCast
	request signal

	to     peer.ID               // of a signal to one node
	result *protocol.CallVerdict // of that node; nil until it is known

	unanswered []peer.ID // of a question
}

// Blocker is the receiver for which a message waits.
type Blocker struct {
	Node          peer.ID // zero: no receiver is to blame
	Application   string  // its name, for people
	IsApplication bool    // otherwise the sidecar or the network is slow
}

// Prepare returns 0 if a message can be sent now. Otherwise the driver asks again after that time, or after Moved. It
// can start a survey for the topic, or end its route.
func (m *Machine) Prepare(now time.Time, o *Outgoing) (time.Duration, Blocker) {
	m.now = now
	if wait, by := m.holds.Wait(now, o.message()); wait > 0 {
		return wait, Blocker{by.Node, by.Application, true}
	}
	r, wait := m.routeOf(o)
	if wait > 0 {
		return wait, Blocker{}
	}
	if !o.OneWay {
		return m.waitWithConfirmation(o)
	}
	if r != nil {
		wait, by := m.waitForRoute(r)
		if r.state == routeOpen && m.fitsBundle(r, new(o.toAll())) {
			return 0, Blocker{}
		}
		if r.state == routeOpen {
			return wait, by
		}
	}
	if id, waits := m.window.WaitsFor(); waits && !o.IsCast {
		return flow.Patience, Blocker{Node: id}
	}
	if !o.IsBroadcast() {
		for _, id := range m.targetsOf(o) {
			if wait := m.inCalls.Wait(now, id); wait > 0 {
				return wait, Blocker{Node: id}
			}
		}
	}
	return 0, Blocker{}
}

// waitWithConfirmation applies the window to a message with a confirmation. The limit of open calls is enough for small
// ones. A node that hangs must not make it fail, because its caller needs the results of the others.
func (m *Machine) waitWithConfirmation(o *Outgoing) (time.Duration, Blocker) {
	id, waits := m.window.WaitsFor()
	if !waits || Size(&o.Call.Request) <= smallBytes || o.Urgency.IsOverdue && m.window.AdmitsOverdue(m.now) {
		return 0, Blocker{}
	}
	return flow.StalledAfter, Blocker{Node: id}
}

// Send sends a message for which Prepare has just returned 0. The outputs include one Call or Sent for it, now or
// later.
func (m *Machine) Send(now time.Time, o *Outgoing) {
	m.now = now
	request := &o.Call.Request
	m.holds.Send(now, o.message(), Size(request)+flow.MessageSize)
	if o.IsCast {
		m.sendCast(o)
		return
	}
	// Announced first, so that the other nodes know which subscribers need a gap if this node fails.
	if before := m.addresses; !before.Has(o.Address()) && !o.IsRepeated {
		m.addresses = before.with(HashOf(o.Address()))
		m.add(Announce{})
	}
	switch ids := o.Expected.IDs; {
	case o.IsBroadcast():
		m.sendToAll(o)
	case ids != nil && len(ids)+len(o.Absent) == 0: // no node needs a gap either
		m.add(Call{Ref: o.Call.Ref})
	default:
		m.sendHeader(o)
	}
}

// sendToAll broadcasts a message, or sends it over the route of its topic.
func (m *Machine) sendToAll(o *Outgoing) {
	request := o.toAll()
	m.measure(o)
	if r := m.routes[o.topic()]; r != nil && r.state == routeOpen {
		m.sendOrGather(r, request)
		m.add(Sent{Ref: o.Call.Ref})
		return
	}
	request.Method = o.Address()
	waits := m.lingers(&request)
	if waits {
		m.gatherBroadcast(request)
		m.add(Sent{Ref: o.Call.Ref})
		return
	}
	m.publish(&transfer{ref: o.Call.Ref, weight: weightOf(&request)}, (*plain)(&request))
}

// sendHeader broadcasts the header of an abcast. Its call begins when the overlay has accepted the header.
func (m *Machine) sendHeader(o *Outgoing) {
	m.interruptRoute(o.topic())
	to := &targets{Selector: *o.Expected, nodes: slices.Clone(o.Absent)}
	for _, id := range o.Expected.IDs {
		to.nodes = append(to.nodes, cmp.Or(m.nameOf(id), id.String()))
	}
	h := header{address: o.Address(), ref: o.Call.Ref, size: len(o.Call.Request.Payload), targets: to}
	h.isFollowed = o.IsFollowed
	t := &transfer{ref: h.ref, weight: headerWeight, header: &h}
	if o.OneWay {
		m.admit(t, weightOf(&o.Call.Request), m.targetsOf(o))
	} else {
		// Its results can wait for slow handlers, so in Machine.inCalls it would delay other topics.
		t.weight += Size(&o.Call.Request)
	}
	m.publish(t, h)
}

// targetsOf returns the nodes that get a message in a call.
func (m *Machine) targetsOf(o *Outgoing) (ids []peer.ID) {
	sel := &o.Call.Select
	if o.IsCast {
		return sel.IDs
	}
	matches := sel.Matcher()
	for _, member := range m.host.Roster().Members {
		if id := member.Entry.ID; matches(member.Entry) && member.IsTarget(m.now) && (!sel.NotSelf || id != m.self) {
			ids = append(ids, id)
		}
	}
	return ids
}

// admit counts a call for those of its targets that have room. The others are silent, or else the message would still wait.
func (m *Machine) admit(t *transfer, weight int, to []peer.ID) {
	t.callWeight, t.pending = weight, make([]peer.ID, 0, len(to))
	for _, id := range to {
		if !m.inCalls.Full(id) {
			m.inCalls.Send(m.now, id, weight)
			t.pending = append(t.pending, id)
		}
	}
	t.omits = len(t.pending) < len(to)
}

// publish broadcasts a message that counts in the window.
func (m *Machine) publish(t *transfer, b broadcast) {
	m.transfers[t.ref] = t
	m.window.Send(m.now, t.weight)
	m.broadcast(protocol.Publish{Ref: t.ref, Body: encodeBroadcast(b)})
}

// broadcast gives a broadcast to the overlay, after the gathered messages that it must not overtake.
func (m *Machine) broadcast(p protocol.Publish) {
	m.sendStream(protocol.TopicStream(p.Body.Method))
	m.add(Submit{p})
}

// published continues when the overlay has accepted or refused a broadcast.
func (m *Machine) published(out protocol.Published) {
	t := m.transfers[out.Ref]
	if t == nil {
		return
	}
	m.ask(m.window.Published(m.now, out.ID, t.weight))
	if t.header != nil && out.Err == "" {
		m.add(Call{Ref: t.ref, Meta: encodeBody(t.ref), Canceled: t.omits && len(t.pending) == 0})
		return
	}
	t.header = nil // no end must follow
	m.endTransfer(t.ref)
	if !isOwn(t.ref) {
		m.add(Sent{Ref: t.ref, Refused: out.Err})
	}
}

// startSignal sends a signal to some nodes, or to all if to is nil.
func (m *Machine) startSignal(s signal, to []peer.ID, timeout time.Duration) *transfer {
	t := &transfer{ref: ownRefs | m.newID(), request: s}
	if len(to) == 1 {
		t.to = to[0]
	}
	m.transfers[t.ref] = t
	m.add(Submit{protocol.StartCall{
		Ref: t.ref, Select: protocol.Selector{IDs: to, Draining: true}, Request: encodeSignal(s), Budget: timeout,
		Direct: to != nil && len(to) <= subscribersMax,
	}})
	return t
}

// hasResponded reports whether a result is that of the target itself.
func hasResponded(v *protocol.CallVerdict) bool {
	return v.Verdict >= protocol.Replied && v.Verdict <= protocol.HandlerGone
}

func (m *Machine) transferResult(t *transfer, v protocol.CallVerdict) {
	t.result = &v
	if message, ok := t.request.(routed); ok {
		m.routedResult(&message, &v) // while the node is pending, so that the message can still be repeated
	}
	if i := slices.Index(t.pending, v.Node); i >= 0 {
		t.pending = slices.Delete(t.pending, i, i+1)
		m.inCalls.Done(m.now, v.Node, t.callWeight, hasResponded(&v))
		if len(t.pending) == 0 && t.omits {
			m.add(Submit{protocol.CancelCall{Ref: t.ref}})
		}
		m.add(Moved{})
	}
	if s, ok := t.request.(survey); ok {
		m.surveyResult(s, &v)
	}
	m.questionResult(t, &v)
}

// endTransfer is called when a call has ended, or a broadcast has its number.
func (m *Machine) endTransfer(ref uint64) {
	t := m.transfers[ref]
	if t == nil {
		return
	}
	delete(m.transfers, ref)
	result := cmp.Or(t.result, &protocol.CallVerdict{}) // zero if the overlay has refused the call
	switch s := t.request.(type) {
	case question:
		for _, id := range t.unanswered {
			m.questionEnded(id, &protocol.CallVerdict{})
		}
	case survey:
		m.surveyEnded(s, t.result != nil)
	case join:
		m.joinEnded(routeKey{t.to, s.route}, result)
	case routed:
		m.routedEnded(&s, len(t.pending) > 0)
	case hold:
		m.holdEnded(s, result)
	default: // it was no signal
	}
	for _, id := range t.pending {
		// The targets are not to blame for a refusal. If they counted as silent, further casts would be dropped.
		m.inCalls.Done(m.now, id, t.callWeight, m.isRefused(t))
	}
	t.pending = nil
	if t.header != nil {
		m.announceEnd(t.header)
	}
	if t.cast != nil {
		m.castEnded(t, result)
	}
	if t.request != nil || t.callWeight > 0 {
		m.add(Moved{})
	}
}

// isRefused reports whether the overlay has refused a transfer because this node leaves. The application gets an error.
func (m *Machine) isRefused(t *transfer) bool { return t.result == nil && m.isLeaving }

// announceEnd broadcasts soon that the call of a header has ended, so that no node waits for its body any longer.
func (m *Machine) announceEnd(h *header) {
	stream := protocol.TopicStream(h.address)
	m.ended[stream] = append(m.ended[stream], h.ref)
	if len(m.ended[stream]) >= endsMax {
		m.sendEnds()
	} else if m.endsAt.IsZero() {
		m.endsAt = m.after(endsEvery)
	}
}

func (m *Machine) wakeEnds() {
	if m.isDue(m.endsAt) {
		m.sendEnds()
	}
}

func (m *Machine) sendEnds() {
	for stream, refs := range m.ended {
		if len(refs) > 0 {
			m.broadcast(protocol.Publish{Body: encodeBroadcast(ends{uint8(stream), refs})})
		}
	}
	m.ended, m.endsAt = [protocol.Streams][]uint64{}, time.Time{}
}

func messagesOf(r *protocol.Request) int { return batch.Messages(r.Count) }
