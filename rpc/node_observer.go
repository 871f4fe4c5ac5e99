package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Observer receives the steps of calls. The service calls its methods while it holds its lock, so they must return fast, and must not
// call the service.
type Observer interface {
	// Active reports whether the observer needs the steps now. Usually no observer does, and then the service does not describe them.
	Active() bool
	// Observe is called with each step of all calls, in order. The Step is valid until it returns.
	Observe(s *Step)
}

// AllObservers returns an observer that passes each step to all of these, in order.
func AllObservers(list ...Observer) Observer { return all(list) }

type all []Observer

func (l all) Active() bool { return slices.ContainsFunc(l, Observer.Active) }

func (l all) Observe(s *Step) {
	for _, o := range l {
		o.Observe(s)
	}
}

// StepType is what happened in a Step.
type StepType uint8

// The node of the caller has one CallRequested and one CallEnded for each call. Between them it has one CallStarted, unless the call was
// refused or is a broadcast, and one CallResult for each target. A node that receives a request has one RequestReceived and one
// RequestEnded. The node of the caller can be a target, too. Messages that are broadcast have no steps where they arrive.
const (
	CallRequested   StepType = iota + 1 // an application has started a call; nothing was sent yet
	CallStarted                         // the targets were selected
	CallResult                          // the result of one target is known
	CallEnded                           // all results are known, or the call has failed
	RequestReceived                     // a request for the applications of this node has arrived
	RequestEnded                        // its result is on the way to the caller
	CallRefused                         // the only step of a call that the service has not accepted; see Reason
)

// Step is a step of a call.
type Step struct {
	Type StepType

	// ID identifies a received request. It is zero in the steps of a call.
	ID protocol.CallID
	// Ref identifies a call on the node of its caller. It is zero in the steps of a received request.
	Ref    uint64
	Caller peer.ID // the node of the application that made the call; zero in RequestEnded
	// Kind is multicall, multicall_stream, call, cast or abcast. It is empty for a received request.
	Kind string
	// Method is the method or the topic. It is empty in RequestEnded.
	Method string
	// Meta is the metadata of the request, for example traceparent. Keys that begin with "starling." belong to package rpc. In
	// CallRequested and RequestReceived an observer can replace the list, but not change it. It is empty in RequestEnded.
	Meta []protocol.Tag
	// Count is the number of messages of a batch, and otherwise 0. It is 0 in RequestEnded.
	Count int

	Start   time.Time     // of a call
	Targets int           // number of nodes, from CallStarted on
	Budget  time.Duration // the timeout of a call, or the time until the deadline of a received request

	// Retry, MinReplies and Expect are those of the request in the steps of a call. Expect is at least MinReplies.
	Retry              Retry
	MinReplies, Expect int

	// Node is the target in CallResult. Name is its name, and that of the caller in RequestReceived. It can be empty if the node is no longer
	// a member.
	Node peer.ID
	Name string
	// The result in CallResult and RequestEnded.
	Verdict, Executed string        // see rpc/starling/v1/types.proto
	Elapsed           time.Duration // from the start of the call until the result of the target
	// Reason explains the result, for people. In CallEnded it is the error of the call, and empty if there was none.
	Reason string

	// Stage, Application and PID are those of the NodeVerdict in CallResult. A node has a result for each application that
	// was asked.
	Stage, Application string
	PID                uint32
	// Code is that of the handler's error in CallResult. IsExcused and IsExtra are those of the NodeVerdict.
	Code               string
	IsExcused, IsExtra bool
	// Outcome and Problem are those of the Summary in CallEnded, and Incomplete is that of the Snapshot. They are empty if
	// the caller gets no summary.
	Outcome, Problem, Incomplete string
	Dropped, LeftOut             []string // of the Summary
	LeftOutCount                 int      // the same
	IsCanceled                   bool     // in CallEnded: the caller has not waited for the end
}

// Retry has the fields of a request that connect the attempts of one call.
type Retry struct {
	ID        string // the same in all attempts; empty if the caller makes only one
	IsPartial bool   // this attempt asks only some nodes of an earlier one
}

// callKey is the metadata key of the call ID. Applications do not get metadata whose names begin with "starling.".
const callKey = "starling.call"

// CallID returns the text that identifies the call in logs, traces and lists. It is the same on all nodes if an observer of the caller's
// node has used ShareID.
func (s *Step) CallID() string {
	if shared := protocol.MetaValue(s.Meta, callKey); shared != "" {
		return shared
	}
	if s.Ref > 0 {
		return fmt.Sprintf("%.8s-%d", s.Caller, s.Ref)
	}
	return fmt.Sprintf("%.8s-%.8s-%d", s.ID.Caller, s.ID.Target, s.ID.Seq)
}

// ShareID sends the call ID to the targets. Call it in CallRequested. The overlay has an ID for each request, but often none for the whole
// call.
func (s *Step) ShareID() {
	shared := slices.ContainsFunc(s.Meta, func(m protocol.Tag) bool { return m.Key == callKey })
	if !shared && len(s.Meta) < protocol.MaxMeta {
		s.Meta = append(slices.Clip(s.Meta), protocol.Tag{Key: callKey, Value: s.CallID()})
	}
}

// TraceID returns the trace ID of the metadata's traceparent, or an empty string.
func TraceID(meta []protocol.Tag) string {
	for _, m := range meta {
		if m.Key == "traceparent" {
			if parts := strings.Split(m.Value, "-"); len(parts) >= 4 { // W3C Trace Context, section 3.2
				return parts[1]
			}
		}
	}
	return ""
}

// observedLocked reports whether the observer needs the steps of calls now.
func (s *Service) observedLocked() bool { return s.cfg.Observer != nil && s.cfg.Observer.Active() }

// observeLocked passes a step to the observer. It returns the metadata of the request, which the observer may have
// replaced.
func (s *Service) observeLocked(step Step) []protocol.Tag {
	s.step = step
	s.cfg.Observer.Observe(&s.step)
	return s.step.Meta
}

// observeRefusal passes a request that has not become a call to the observer.
func (s *Service) observeRefusal(f *starlingv1.StartCall, err error) {
	step := Step{Reason: "the call was canceled, and nothing was sent"}
	if refused, ok := errors.AsType[*api.Error](err); ok {
		step.Reason = refused.Text
	}
	switch many := cmp.Or(f.GetMulticall(), f.GetMulticallStream()); {
	case many != nil:
		step.Kind, step.Method, step.Retry = kindMulticall, many.GetMethod(), Retry{many.GetRetryId(), many.GetIsRetry()}
	case f.GetCall() != nil:
		step.Kind, step.Method, step.Retry.ID = kindCall, f.GetCall().GetMethod(), f.GetCall().GetRetryId()
	case f.GetCast() != nil:
		step.Kind, step.Method = kindCast, f.GetCast().GetMethod()
	case f.GetAbcast() != nil:
		step.Kind, step.Method = kindAbcast, cmp.Or(f.GetAbcast().GetMethod(), f.GetAbcast().GetTopic())
	default:
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.observeRefusalLocked(step)
}

func (s *Service) observeRefusalLocked(step Step) {
	if s.observedLocked() {
		s.lastRef++
		step.Type, step.Ref, step.Caller, step.Start = CallRefused, s.lastRef, s.mesh.Roster().Self, time.Now()
		step.Method = step.Method[:min(len(step.Method), protocol.MaxName)] // its length can be the cause
		s.observeLocked(step)
	}
}

// LogObserver returns an observer that logs the steps of calls at the level debug. All nodes log the same call ID, and the trace ID of the
// traceparent if there is one.
func LogObserver(log *slog.Logger) Observer { return &logger{log, map[protocol.CallID][]any{}} }

type logger struct {
	log  *slog.Logger
	open map[protocol.CallID][]any // the attributes of received requests that have not ended
}

func (l *logger) enabled() bool { return l.log.Enabled(context.Background(), slog.LevelDebug) }

func (l *logger) Active() bool { return l.enabled() || len(l.open) > 0 }

func (l *logger) Observe(s *Step) {
	if !l.enabled() {
		clear(l.open)
		return
	}
	about := attributes(s)
	switch s.Type {
	case RequestReceived:
		l.open[s.ID] = about
	case RequestEnded:
		if received, ok := l.open[s.ID]; ok { // otherwise the level has changed
			about = received
		}
		delete(l.open, s.ID)
	default:
	}
	log := l.log.With(about...)
	switch s.Type {
	case CallRequested: // "call started" follows
		s.ShareID()
	case CallStarted:
		log.Debug("call started", "kind", s.Kind, "targets", s.Targets)
	case CallResult:
		log.Debug("result of a call", "node", s.Name, "verdict", s.Verdict, "executed", s.Executed, "elapsed", s.Elapsed, "reason", s.Reason)
	case CallEnded:
		log.Debug("call ended", "kind", s.Kind, "elapsed", time.Since(s.Start), "err", s.Reason)
	case CallRefused:
		log.Debug("call refused", "kind", s.Kind, "err", s.Reason)
	case RequestReceived:
		log.Debug("request received", "caller", s.Name, "budget", s.Budget)
	case RequestEnded:
		log.Debug("request ended", "verdict", s.Verdict, "executed", s.Executed, "reason", s.Reason)
	}
}

// attributes returns what all lines of a call have in common.
func attributes(s *Step) []any {
	list := []any{"call", s.CallID(), "method", s.Method}
	if s.Count > 0 {
		list = append(list, "messages", s.Count)
	}
	if trace := TraceID(s.Meta); trace != "" {
		list = append(list, "trace", trace)
	}
	return list
}
