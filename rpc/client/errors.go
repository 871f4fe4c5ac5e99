package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/starlingmesh/starling/internal/base/life"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// ErrClosed is returned by calls on a closed Client.
var ErrClosed = errors.New("the client is closed")

// ErrConnectionLost is returned by calls that were open when the connection to the sidecar broke. The handlers may have run.
var ErrConnectionLost = errors.New("the connection to the sidecar was lost during the call; handlers may have run")

// ErrIncomplete is returned together with a result that may lack members or entries, because the local node has not reached the nodes
// that discovery names. Methods that return Results report this in Snapshot.Incomplete instead. After a minute, the
// node works as one side of a partition: there is no error, Options.Log gets a warning, and ListMembers has the reason.
var ErrIncomplete = errors.New("the result is incomplete")

// incomplete returns ErrIncomplete with the reason from a response, or nil if the result can be used.
func (c *Client) incomplete(why string) error {
	if why == "" {
		return nil
	}
	if life.IsPartition(why) {
		c.warnOfPartition.Do(func() { c.log.Warn("results are incomplete", "why", why) })
		return nil
	}
	return fmt.Errorf("%w: %s", ErrIncomplete, why)
}

// errNoResponse is returned if the sidecar does not end a call in time. Normally it returns a result before the deadline.
var errNoResponse = fmt.Errorf("the sidecar did not respond; handlers may have run: %w", context.DeadlineExceeded)

// absentError marks the error of a socket that has accepted no connection.
type absentError struct{ error }

func (e absentError) Unwrap() error { return e.error }

// Error is returned when a call could not be started. Nothing was sent to other nodes.
type Error struct {
	Code    string // the error code, for example "PAYLOAD_TOO_LARGE"; `starling errors` explains each
	Message string // for people: the cause and, where one exists, the remedy

	// Deprecated: Use Code, which has the same value.
	Reason string

	cause    error    // can be nil
	stopping *session // set if the next sidecar can get the call, see outlast
}

func newError(code, message string) *Error { return &Error{Code: code, Reason: code, Message: message} }

func (e *Error) Error() string { return fmt.Sprintf("%s (%s)", e.Message, e.Code) }

// Unwrap returns the error of the context, if it ended before the call was started.
func (e *Error) Unwrap() error { return e.cause }

// notSent is the error of a call that was not sent because ctx ended.
func notSent(ctx context.Context, code, why string) error {
	return &Error{Code: code, Reason: code, Message: fmt.Sprintf("%s, nothing was sent: %v", why, ctx.Err()), cause: ctx.Err()}
}

// supported returns an error if the sidecar does not know the request.
func supported(sidecar *starlingv1.Welcome, start *starlingv1.StartCall) error {
	switch start.GetWhat().(type) {
	case *starlingv1.StartCall_HoldEntry, *starlingv1.StartCall_DeleteEntry, *starlingv1.StartCall_ListEntries, *starlingv1.StartCall_WatchEntries, *starlingv1.StartCall_Lead,
		*starlingv1.StartCall_PutEntry, *starlingv1.StartCall_AddToEntry, *starlingv1.StartCall_ListConflicts:
		if sidecar.GetRevision() < 3 {
			return tooOld(sidecar, "entries and roles")
		}
	}
	if start.GetCount() > 0 && sidecar.GetBatchBytes() == 0 { // the sidecar was replaced after the messages were packed
		return tooOld(sidecar, "batches")
	}
	if start.GetOwnMetadata() && sidecar.GetRevision() < 7 {
		return tooOld(sidecar, "batches with different metadata")
	}
	if asksAll := start.GetMulticall().GetTargets().GetApplications() + start.GetMulticallStream().GetTargets().GetApplications(); asksAll != "" && sidecar.GetRevision() < 1 {
		return tooOld(sidecar, "AllApplications")
	}
	if (start.GetMulticall().GetRolling() != nil || start.GetMulticallStream().GetRolling() != nil) && sidecar.GetRevision() < 4 {
		return tooOld(sidecar, "rolling calls")
	}
	if sidecar.GetRevision() < 8 && confirmsAll(start.GetAbcast()) { // it would report one application as a success
		return tooOld(sidecar, "AllApplications in a confirmed abcast")
	}
	if sidecar.GetRevision() < 6 && selectsInstances(selectorOf(start)) {
		return tooOld(sidecar, "InWorkload, Labeled and Require")
	}
	return nil
}

func confirmsAll(r *starlingv1.AbcastRequest) bool {
	return r.GetMethod() != "" && r.GetConfirm() != "" && r.GetTargets().GetApplications() != ""
}

func selectorOf(start *starlingv1.StartCall) *starlingv1.Selector {
	return cmp.Or(start.GetMulticall().GetTargets(), start.GetMulticallStream().GetTargets(), start.GetAbcast().GetTargets(),
		start.GetListMembers().GetSelect(), start.GetAwaitPeers().GetSelect())
}

func selectsInstances(t *starlingv1.Selector) bool {
	return t.GetWorkload() != "" || len(t.GetLabels()) > 0 || t.GetRequire() != ""
}

// tooOld returns the error for a feature that the sidecar does not know. It would ignore the field.
func tooOld(sidecar *starlingv1.Welcome, what string) error {
	return newError("SIDECAR_TOO_OLD", fmt.Sprintf("the sidecar does not support %s; it has version %s: update it", what, sidecar.GetVersion()))
}

func fromFailure(f *starlingv1.Failure) error {
	return newError(f.GetReason(), f.GetMessage())
}
