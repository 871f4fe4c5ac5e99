package rpc

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Sidecars control flows and routes with calls of their own, the signals. A signal has its kind and its numbers in the metadata, under a
// name that applications cannot use. Applications, observers and the counters of calls do not see signals.
const (
	signalMethod = api.BuiltInPrefix + "signal"
	signalKey    = api.BuiltInPrefix + "signal"
)

// The kinds of signals. Except in a body, the content type is the topic or the address.
const (
	signalQuestion = iota + 1 // a sequence number for each stream; see flow.Window
	signalHold                // the queue, and the allowed bytes; the payload is the name of the application; see flow.Load
	signalRelease             // the queue
	signalCensus              // the route; see routes.go
	signalJoin                // the route; the reply has the number of the next message as its code
	signalBody                // the route, the epoch, the number of the message, and the settled number; the request is the message
)

// The replies to signals.
var (
	signalYes = protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished}
	signalNo  = notExecuted(protocol.NoHandler, "")
)

// flight is an open call that is a signal, or that counts in flow.Targets.
type flight struct {
	own      bool      // it is a signal
	pending  []peer.ID // the counted targets that have no result
	weight   int
	omits    bool // it has other targets, which are silent and have no room
	onResult func(*protocol.CallVerdict)
	onEnd    func()
}

func signalTag(kind uint64, numbers ...uint64) protocol.Tag {
	text := strconv.AppendUint(make([]byte, 0, 64), kind, 36)
	for _, n := range numbers {
		text = strconv.AppendUint(append(text, ' '), n, 36)
	}
	return protocol.Tag{Key: signalKey, Value: string(text)}
}

func newSignal(address string, kind uint64, numbers ...uint64) protocol.Request {
	return protocol.Request{Mode: protocol.ModeCall, Method: signalMethod, ContentType: address, Meta: []protocol.Tag{signalTag(kind, numbers...)}}
}

// signal sends a signal to some nodes, or to all if to is nil.
func (s *Service) signal(to []peer.ID, r protocol.Request, timeout time.Duration, f *flight) {
	s.lastRef++
	f.own, s.flights[s.lastRef] = true, f
	s.mesh.Submit(withCountAttribute(protocol.StartCall{
		Ref: s.lastRef, Select: protocol.Selector{IDs: to, Draining: true}, Request: r, Budget: timeout, Direct: to != nil,
	}))
}

// ask sends a signal to one node, and passes its result to done. The result is zero if the overlay has refused the call.
func (s *Service) ask(to peer.ID, r protocol.Request, timeout time.Duration, done func(*protocol.CallVerdict)) {
	result := &protocol.CallVerdict{}
	s.signal([]peer.ID{to}, r, timeout, &flight{onResult: func(v *protocol.CallVerdict) { result = v }, onEnd: func() { done(result) }})
}

func (s *Service) reply(to protocol.CallID, r protocol.Result) {
	s.mesh.Submit(protocol.LocalResult{ID: to, Result: r})
}

// receiveSignal handles a request if it is a signal. Missing and invalid numbers are 0.
func (s *Service) receiveSignal(d *protocol.Dispatch) bool {
	text := attribute(&d.Request, signalKey)
	if text == "" {
		return false
	}
	var n [1 + protocol.Streams]uint64
	for i := 0; i < len(n) && text != ""; i++ {
		var word string
		word, text, _ = strings.Cut(text, " ")
		n[i], _ = strconv.ParseUint(word, 36, 64)
	}
	switch route := (routeID{d.From.ID, n[1]}); n[0] {
	case signalQuestion:
		s.receiveQuestion(d, [protocol.Streams]uint64(n[1:]))
	case signalHold, signalRelease:
		s.receiveNotice(d, n[1], n[2], n[0] == signalRelease)
	case signalCensus:
		s.receiveCensus(d, route)
	case signalJoin:
		s.receiveJoin(d, n[1])
	case signalBody:
		s.receiveBody(route, &body{new(*d), n[2], n[3], n[4]})
	default:
		s.reply(d.ID, notExecuted(protocol.Rejected, "the target node's version does not know this signal"))
	}
	return true
}

// followFlight handles an output of the overlay that belongs to a flight. It returns true if no application has made that call.
func (s *Service) followFlight(out protocol.Output) bool {
	if len(s.flights) == 0 {
		return false
	}
	var ref uint64
	switch out := out.(type) {
	case protocol.CallVerdict:
		f := s.flights[out.Ref]
		if f != nil {
			s.flightResult(f, out)
		}
		return f != nil && f.own
	case protocol.CallDone:
		ref = out.Ref
	case protocol.CallRefused:
		ref = out.Ref
	default:
	}
	f := s.flights[ref]
	if f == nil || !f.own {
		return false
	}
	s.endFlight(ref)
	return true
}

// responded reports whether a result is that of the target itself.
func responded(v *protocol.CallVerdict) bool {
	return v.Verdict >= protocol.Replied && v.Verdict <= protocol.HandlerGone
}

func (s *Service) flightResult(f *flight, v protocol.CallVerdict) {
	if i := slices.Index(f.pending, v.Node); i >= 0 {
		f.pending = slices.Delete(f.pending, i, i+1)
		s.direct.Done(time.Now(), v.Node, f.weight, responded(&v))
		if len(f.pending) == 0 && f.omits {
			s.mesh.Submit(protocol.CancelCall{Ref: v.Ref})
		}
		s.moved()
	}
	if f.onResult != nil {
		f.onResult(&v)
	}
}

// endFlight is called when a call has ended.
func (s *Service) endFlight(ref uint64) {
	f := s.flights[ref]
	if f == nil {
		return
	}
	delete(s.flights, ref)
	for _, id := range f.pending {
		s.direct.Done(time.Now(), id, f.weight, false)
	}
	if f.pending = nil; f.onEnd != nil {
		f.onEnd()
	}
	s.moved()
}
