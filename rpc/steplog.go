package rpc

import (
	"context"
	"log/slog"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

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
