package rpc

import (
	"slices"

	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// fanOut is a request that every application on this node that serves the method gets. The overlay expects one result from each node, so
// the results of the applications are joined.
type fanOut struct {
	call    protocol.CallID
	open    []*task // without a result
	results []*starlingv1.NodeVerdict
	size    int    // of the results; counted in Config.Memory
	code    string // of a result with the verdict no_handler; the joined ones have no field for it
}

// dispatchAllLocked passes a request to every application that serves the method.
func (s *Service) dispatchAllLocked(d *protocol.Dispatch) {
	f := &fanOut{call: d.ID}
	s.fanOuts[d.ID] = f
	s.noteEarlyLocked(d)
	serving := s.methods[d.Request.Method]
	for _, a := range serving {
		t := newTask(d)
		t.all, t.app = f, a
		f.open = append(f.open, t)
	}
	for i, t := range f.open[:len(serving):len(serving)] {
		s.enqueueLocked(t, serving[i])
	}
}

// joinLocked adds the result of one application. The last one ends the request.
func (s *Service) joinLocked(t *task, r protocol.Result) {
	f := t.all
	i := slices.Index(f.open, t)
	if i < 0 { // it was canceled before
		return
	}
	f.open = slices.Delete(slices.Clone(f.open), i, i+1) // the caller may iterate over the old list
	v := newVerdict(r.Outcome, &r)
	v.Application = t.app.name
	if size := codec.Size(v); f.size+size > s.cfg.MessageMax || !s.cfg.Memory.Take(size) {
		v.Payload, v.Error = nil, nil
		v.Verdict, v.Reason = protocol.ResultLost.String(), "the replies of the applications on the node exceed "+sizeText(s.cfg.MessageMax)+" (api.message_max)"
	} else {
		f.size += size
	}
	f.results = append(f.results, v)
	if r.Outcome == protocol.NoHandler {
		f.code = r.Code
	}
	if len(f.open) == 0 {
		delete(s.fanOuts, f.call)
		joined := joinVerdict(f.results)
		joined.Code = f.code
		s.submitResultLocked(f.call, joined)
		s.cfg.Memory.Give(f.size)
	}
}

// cancelAllLocked ends a request whose caller no longer waits, or whose deadline has passed. The caller still gets the
// results that are known.
func (s *Service) cancelAllLocked(f *fanOut, why string) {
	for _, t := range f.open {
		s.cancelTaskLocked(t, why)
		if t.isTaken() {
			s.joinLocked(t, protocol.Result{
				Outcome: protocol.TimedOut, Executed: protocol.ExecutedMaybe, Stage: protocol.StageStarted,
				Reason: "the handler did not reply in time: " + why,
			})
		}
	}
}
