package delivery

import (
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// This file has the verbs of the scripts for messages.

// requestOf returns a message whose payload is its option n, or has the option size. With count, it is a batch.
func requestOf(l line, topic string) protocol.Request {
	r := protocol.Request{Mode: protocol.ModeDeliver, Method: topic, Payload: []byte(l.options["n"])}
	r.ContentType = l.options["type"]
	if l.has("size") {
		r.Payload = make([]byte, l.number("size", 0))
	}
	if l.has("count") {
		r.Count = uint32(l.number("count", 0))
		r.Payload = slices.Repeat(batch.Append(nil, r.Payload), int(r.Count))
	}
	if l.has("own-meta") {
		r.Count = 1
		r.Meta = []protocol.Tag{{Key: protocol.OwnMetaKey, Value: "1"}}
	}
	if l.has("mixed") {
		return protocol.Mix([]protocol.Request{r, r})
	}
	return r
}

func routedOf(l line) routed {
	return routed{
		route: l.number("route", 1), epoch: l.number("epoch", 1), number: l.number("n", 0), settled: l.number("settled", 0),
		request: requestOf(l, l.topic()),
	}
}

// broadcast delivers VERB SENDER [TOPIC]. lost and finished are the overlay's reports about the topic's stream, or
// about all streams.
func (d *driver) broadcast(l line) {
	id := protocol.MsgID{Origin: idOf(l.args[0]), Stream: protocol.TopicStream(l.topic())}
	var b broadcast
	switch l.verb {
	case "lost":
		d.received[id] += l.number("count", 0)
		d.handle(protocol.Gap{Origin: id.Origin, Stream: id.Stream, Count: l.number("count", 0)})
		return
	case "finished":
		d.handle(protocol.Finished{Origin: id.Origin, Streams: uint32(AllStreams)})
		return
	case "message":
		r := requestOf(l, l.topic())
		if l.has("others") {
			r = forOthers(r)
		}
		b = (*plain)(&r)
	case "header":
		to := &targets{nodes: l.list("to"), NotSelf: l.has("others"), Zone: l.options["zone"]}
		if l.has("by-id") {
			to.nodes = []string{d.roster.Self.String()}
		}
		b = header{l.topic(), l.number("n", 1), int(l.number("size", 0)), to, l.has("followed")}
	case "ends":
		e := ends{stream: id.Stream}
		for _, ref := range l.list("n") {
			e.refs = append(e.refs, l.parseNumber(ref))
		}
		b = e
	case "checkpoint":
		r := routedOf(l)
		kind := checkpointKind(max(slices.Index(checkpointKinds, l.options["kind"]), 0))
		b = checkpoints{id.Stream, []checkpoint{{l.topic(), r.route, r.epoch, r.settled, kind}}}
	case "repeat":
		b = repeat(routedOf(l))
	}
	first := d.received[id] + 1
	d.received[id] += l.number("count", 1)
	id.Seq = first
	d.handle(protocol.Deliver{ID: id, Body: encodeBroadcast(b)})
}

// dispatch delivers the call VERB SENDER [TOPIC]. The calls are numbered from #1, and "cancel NUMBER" ends one.
func (d *driver) dispatch(l line) {
	r := requestOf(l, l.topic())
	switch l.verb {
	case "cancel":
		isHeld := d.m.Handle(d.now, protocol.CancelDispatch{ID: protocol.CallID{Seq: l.parseNumber(l.args[0])}})
		d.sayIf(!isHeld, "left to the driver")
		return
	case "body":
		r.Meta = encodeBody(l.number("n", 1))
	case "cast-from":
		r.Mode = protocol.ModeCast
		r.Meta = encodeCast(castOrder{l.number("n", 1), l.number("after", 0), l.number("batch", 0), l.number("dropped", 0)})
	case "survey":
		r = encodeSignal(survey{l.topic(), l.number("route", 1)})
	case "join":
		r = encodeSignal(join{l.topic(), l.number("route", d.routeIDs[l.topic()])})
	case "routed":
		r = encodeSignal(routedOf(l))
	case "question":
		var q question
		q.positions[protocol.TopicStream(l.topic())] = l.number("n", 1)
		r = encodeSignal(q)
	case "hold":
		n := flow.Notice{Address: l.topic(), Allow: int(l.number("allow", 0)), Release: l.has("release")}
		r = encodeSignal(hold{n, 1, "shop"})
	}
	if err := UnpackCount(&r); err != nil {
		d.t.Fatal(err)
	}
	d.dispatches++
	call := &protocol.Dispatch{
		ID: protocol.CallID{Seq: d.dispatches}, From: protocol.PeerInfo{ID: idOf(l.args[0])}, Direct: l.has("direct"),
		Request: r, Budget: time.Minute,
	}
	d.sayIf(!d.m.Signal(d.now, call) && !d.m.Order(d.now, call), "left to the driver")
}

// send sends VERB ADDRESS, unless the message must wait. Then it is dropped.
func (d *driver) send(l line) {
	call := &protocol.StartCall{Request: requestOf(l, l.args[0]), Direct: l.has("direct")}
	call.Select.NotSelf = l.has("others")
	if l.has("to") {
		call.Select.IDs = []peer.ID{}
	}
	for _, name := range l.list("to") {
		call.Select.IDs = append(call.Select.IDs, idOf(name))
	}
	switch {
	case l.verb == "publish" && l.has("confirm"):
		call.Request.Mode = protocol.ModeDeliverHandler
	case l.has("confirm"):
		call.Request.Mode = protocol.ModeCall
	case l.verb != "publish":
		call.Request.Mode = protocol.ModeCast
	}
	o := &Outgoing{
		Call: call, IsCast: l.verb == "cast", OneWay: !l.has("confirm"), Expected: &call.Select, Absent: l.list("absent"),
		IsFollowed: l.has("repeated"), IsRepeated: l.has("repeated"), Urgency: flow.Urgency{IsOverdue: l.has("overdue")},
	}
	if wait, by := d.m.Prepare(d.now, o); wait > 0 {
		d.say("%s", words("waits", wait.String(), when(!by.Node.IsZero(), "for %s", nameOf(by.Node)), by.Application))
		return
	}
	d.refs++
	call.Ref = d.refs
	d.m.Send(d.now, o)
}

// openCall is a call of this node. Its kind is the first word of its effect.
type openCall struct {
	kind string
	ref  uint64
}

// answer gives the oldest open call of a KIND the results NODE:VERDICT…, and ends it unless it has +open. A number is
// the reply to a join. Without results, the overlay has refused the call.
func (d *driver) answer(l line) {
	n := slices.IndexFunc(d.open, func(c openCall) bool { return c.kind == l.args[0] })
	if n < 0 {
		d.t.Fatalf("no %s is open:\n%s", l.args[0], &d.log)
	}
	if l.has("second") {
		n++
	}
	ref := d.open[n].ref
	for _, result := range l.args[1:] {
		node, word, _ := strings.Cut(result, ":")
		verdict, isKnown := verdicts[word]
		if !isKnown {
			verdict = protocol.Replied
		}
		d.handle(protocol.CallVerdict{Ref: ref, Node: idOf(node), Verdict: verdict, Result: protocol.Result{Code: word}})
	}
	if l.has("open") {
		return
	}
	d.open = slices.Delete(d.open, n, n+1)
	if len(l.args) == 1 {
		d.handle(protocol.CallRefused{Ref: ref})
	} else {
		d.handle(protocol.CallDone{Ref: ref})
	}
}

var verdicts = map[string]protocol.Verdict{
	"no": protocol.NoHandler, "silent": protocol.Unreachable, "down": protocol.Down, "left": protocol.Left,
	"overloaded": protocol.Overloaded, protocol.CodeLeaving: protocol.Rejected,
}
