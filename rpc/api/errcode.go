// Package api has what the server, the commands and the node share about the local API: the codes of errors and verdicts with their
// explanations, the checks of fields that several requests have, the encodings, and the user of a request. It does not know the state
// of a node, and opens no connection.
//
// This package is not public API, and can change in any release.
package api

import (
	"cmp"
	"fmt"
	"slices"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Reason is an error code. Programs compare it, and `starling errors` explains it.
type Reason string

// The error codes.
const (
	BadRequest          Reason = "BAD_REQUEST"
	PayloadTooLarge     Reason = "PAYLOAD_TOO_LARGE"
	NodeUnknown         Reason = "NODE_UNKNOWN"
	NoOwner             Reason = "NO_OWNER"
	TooManyCalls        Reason = "TOO_MANY_CALLS"
	Overloaded          Reason = "OVERLOADED"
	CastsTooFast        Reason = "CASTS_TOO_FAST"
	CallRefused         Reason = "CALL_REFUSED"
	TooManyApplications Reason = "TOO_MANY_APPLICATIONS"
	TooManyWatchers     Reason = "TOO_MANY_WATCHERS"
	TooManyHandlers     Reason = "TOO_MANY_HANDLERS"
	BadFrame            Reason = "BAD_FRAME"
	TooSlow             Reason = "TOO_SLOW"
	LeaseUnknown        Reason = "LEASE_UNKNOWN"
	NotAllowed          Reason = "NOT_ALLOWED"
	NeedsStream         Reason = "NEEDS_STREAM"
	APIMethodUnknown    Reason = "API_METHOD_UNKNOWN"
	FaultsOff           Reason = "FAULTS_OFF"
	StateFull           Reason = "STATE_FULL"
	NotInGroup          Reason = "NOT_IN_GROUP"
	WritesTooFast       Reason = "WRITES_TOO_FAST"
	NotJoined           Reason = "NOT_JOINED"
	ShuttingDown        Reason = "SHUTTING_DOWN"
)

// Code is a google.rpc.Code.
type Code int32

const (
	codeInvalid      Code = 3
	codeNotFound     Code = 5
	codeDenied       Code = 7
	codeExhausted    Code = 8
	codePrecondition Code = 9
	codeUnsupported  Code = 12
	codeUnavailable  Code = 14
)

// Explanation describes an error code for people.
type Explanation struct {
	Reason Reason
	Code   Code
	Means  string
	Do     string
}

// Reasons returns the explanations of all error codes, sorted.
func Reasons() []Explanation {
	return slices.SortedFunc(slices.Values(explanations), func(a, b Explanation) int { return cmp.Compare(a.Reason, b.Reason) })
}

var explanations = []Explanation{
	{BadRequest, codeInvalid, "A field is missing, malformed or outside its limits. The message names the field.", "Correct the request. The same request fails again."},
	{PayloadTooLarge, codeInvalid, "The payload is larger than the maximum message size.", "Send less data or a reference to it, or raise api.message_max on all nodes."},
	{NodeUnknown, codeNotFound, "No member has this name or ID.", "Run `starling members` to list the members. Only nodes that have joined the cluster can be called."},
	{NoOwner, codeNotFound, "No member can own the key: no alive member of the group serves the method.", "Check the names of the group and the method, or wait until an application serves the method."},
	{TooManyCalls, codeExhausted, "The sidecar or the connection has reached its limit of open calls. Nothing was sent.", "Wait for open calls to finish and retry, or raise api.calls_max."},
	{Overloaded, codeExhausted, "The sidecar has no memory left for the request. Nothing was sent. The message has the limit.", "Retry later, send less data at once, or raise the memory limit of the sidecar."},
	{CastsTooFast, codeExhausted, "The applications on this node send casts or abcasts faster than the sidecar or the receivers accept them. Nothing was sent.", "Wait until the sidecar has accepted a message before you send many more, or raise api.casts_per_second."},
	{
		CallRefused, codeExhausted,
		"The sidecar could not start the call. Nothing was sent. The message gives the cause.",
		"Retry. This cannot run a handler twice.",
	},
	{TooManyApplications, codeExhausted, "The sidecar has reached its limit of connected applications.", "Close unused connections, or raise api.applications_max."},
	{TooManyWatchers, codeExhausted, "The applications of this user have too many open watches of members or entries.", "Share one watch within a process."},
	{TooManyHandlers, codeExhausted, "The applications on this node registered too many methods, topics or groups.", "Register fewer methods, and distinguish the cases in the payload."},
	{BadFrame, codeInvalid, "The application sent an invalid session message. Only this connection was closed.", "This is a fault in the client library. Report it with the message."},
	{TooSlow, codeExhausted, "The application did not read its results or events, and the queue was full.", "Read from the session all the time. Run handlers outside of the reading loop."},
	{LeaseUnknown, codeNotFound, "The lease of a Poll does not exist or has expired.", "Poll without a lease to get a new one. Poll again before the `keep` time is over."},
	{
		NotAllowed, codeDenied,
		"This user is not allowed to use the socket, or to use the method, topic, bucket or role. " +
			"The message names the rule. Nothing was sent.",
		"Run the application as an allowed user, or change api.allowed_uids, api.allowed_gids or api.rules.",
	},
	{NeedsStream, codeUnsupported, "Session streams in both directions, which HTTP/1.1 does not support.", "Use gRPC, or use Poll and Respond."},
	{APIMethodUnknown, codeUnsupported, "The local API has no such service or method. The message lists those that exist.", "Check the path of the HTTP request. The method of an application goes into the field `method`."},
	{FaultsOff, codePrecondition, "Fault injection is disabled on this node.", "Set faults.allowed: true in this node's configuration. Do not do this in production."},
	{StateFull, codeExhausted, "The entry does not fit into the limits of the replicated state. No node has it. The message names the limit.", "Delete entries, or raise the memory limit of the sidecars. If the message names deleted keys, reuse keys or use the policy owned."},
	{NotInGroup, codePrecondition, "The name of the bucket ends with @ and a state group, and this node is not in this group.", "Use the bucket on a node of the group, or add the group to state.groups and restart this sidecar."},
	{WritesTooFast, codeExhausted, "The applications on this node write entries faster than the sidecar accepts them. No node has this one.", "Wait for the response to a write before you send many more. Collect changes, and write less often."},
	{
		NotJoined, codeUnavailable,
		"The node has not joined its cluster within the timeout of the request. " +
			"Nothing was sent or written. The message gives the cause.",
		"Retry. If the error persists, run `starling check`.",
	},
	{ShuttingDown, codeUnavailable, "The sidecar is shutting down.", "Connect again when the sidecar has restarted."},
}

// Explain returns the explanation of an error code, and whether the error code exists.
func Explain(r Reason) (Explanation, bool) {
	i := slices.IndexFunc(explanations, func(e Explanation) bool { return e.Reason == r })
	if i < 0 {
		return Explanation{}, false
	}
	return explanations[i], true
}

// Error is the error of a request that was not carried out. Nothing was sent to other nodes.
type Error struct {
	Reason Reason
	Text   string // for people: the cause and, where one exists, the remedy
	// NotBegun means that the sidecar is stopping, and that the next one can get the request. The reason alone does not
	// show that, because the same ones also end work that has begun.
	NotBegun bool
}

// Errorf returns an Error.
func Errorf(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Text: fmt.Sprintf(format, args...)}
}

// ErrShuttingDown returns the error of a request that arrives while the sidecar stops.
func ErrShuttingDown() *Error { return Errorf(ShuttingDown, "the sidecar is shutting down") }

// ErrNotBegun is ErrShuttingDown for a request that has had no effect.
func ErrNotBegun() *Error {
	err := ErrShuttingDown()
	err.NotBegun = true
	return err
}

func (e *Error) Error() string { return e.Text }

// Code returns the code of the error for gRPC.
func (e *Error) Code() Code {
	x, ok := Explain(e.Reason)
	if !ok {
		panic("errcode: no explanation for the error code " + string(e.Reason))
	}
	return x.Code
}

// Failure returns the error as a message of a session.
func (e *Error) Failure() *starlingv1.Failure {
	return &starlingv1.Failure{Code: int32(e.Code()), Reason: string(e.Reason), Message: e.Text, NotBegun: e.NotBegun}
}
