package buckets

import (
	"context"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Write carries out HoldEntry and DeleteEntry. If it returns no error, it calls end once, when the entry was written or refused. end must
// not block.
func (h *Holder) Write(f *starlingv1.StartCall, end func(*starlingv1.CallDone, *api.Error)) *api.Error {
	done := &starlingv1.CallDone{Id: f.GetId()}
	if r := f.GetHoldEntry(); r != nil {
		return h.Put(r.GetBucket(), r.GetKey(), r.GetValue(), func(refused *api.Error) {
			done.Result = &starlingv1.CallDone_HoldEntry{HoldEntry: &starlingv1.HoldEntryResponse{Sequence: h.svc.sequenceOf(r.GetBucket(), r.GetKey())}}
			end(done, refused)
		})
	}
	r := f.GetDeleteEntry()
	return h.Delete(r.GetBucket(), r.GetKey(), func(refused *api.Error) {
		done.Result = &starlingv1.CallDone_DeleteEntry{DeleteEntry: &starlingv1.DeleteEntryResponse{Sequence: h.svc.sequenceOf(r.GetBucket(), r.GetKey())}}
		end(done, refused)
	})
}

// Run carries out ListEntries, ListConflicts, PutEntry and AddToEntry, and WatchEntries and Lead until ctx ends. It sets the result in done, and passes updates to send.
func (s *Service) Run(ctx context.Context, f *starlingv1.StartCall, done *starlingv1.CallDone, send func(*starlingv1.CallUpdate) error) error {
	switch r := f.GetWhat().(type) {
	case *starlingv1.StartCall_WatchEntries:
		return s.WatchEntries(ctx, r.WatchEntries, func(u *starlingv1.WatchEntriesResponse) error {
			return send(&starlingv1.CallUpdate{Id: f.GetId(), Update: &starlingv1.CallUpdate_Entries{Entries: u}})
		})
	case *starlingv1.StartCall_Lead:
		return s.Lead(ctx, r.Lead, func(u *starlingv1.LeadResponse) error {
			return send(&starlingv1.CallUpdate{Id: f.GetId(), Update: &starlingv1.CallUpdate_Lead{Lead: u}})
		})
	case *starlingv1.StartCall_PutEntry:
		put, err := s.PutEntry(ctx, r.PutEntry)
		done.Result = &starlingv1.CallDone_PutEntry{PutEntry: put}
		return err
	case *starlingv1.StartCall_AddToEntry:
		sum, err := s.AddToEntry(ctx, r.AddToEntry)
		done.Result = &starlingv1.CallDone_AddToEntry{AddToEntry: sum}
		return err
	case *starlingv1.StartCall_ListConflicts:
		list, err := s.ListConflicts(ctx, r.ListConflicts)
		done.Result = &starlingv1.CallDone_ListConflicts{ListConflicts: list}
		return err
	default:
		list, err := s.ListEntries(ctx, f.GetListEntries())
		done.Result = &starlingv1.CallDone_ListEntries{ListEntries: list}
		return err
	}
}
