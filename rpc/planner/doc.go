// Package planner decides what a call to many nodes does about each instance: whether it is called, awaited, reported
// as not asked or left out, and whether its failure counts. Package instances has the facts and the table of rules.
//
// The package is pure: it reads no clock, has no timer or lock, and sends nothing. Its driver gives it a [Situation]
// with each event, carries out each [Output] in order, and calls Wake at the deadline. It does not know applications,
// payloads or recoveries.
//
// # A call without a plan
//
// In a healthy cluster, the member list alone knows the targets. [Call.Select] then prepares one call of the overlay,
// and [Call.Judge] judges its failures. Such a call costs the [Machine] nothing.
//
// # A call with a plan
//
// A call needs a plan if it is a rolling call, or if an instance is missing, restarts or starts. The plan selects
// instances once, and divides them into batches. A call that is not rolling has one batch. Each batch has rounds: a
// round is a call of the overlay to the instances of the batch that are ready by then. It names its targets, and a name
// is in another round only after a result that proves that it has not run. So no instance gets the request twice, also
// if its sidecar restarts, and an instance that was in no round has not executed it. The rounds of a batch overlap, so
// that a slow handler does not use up the time of a late instance. A multicall runs one round at a time only with
// MinReplies, or while too many rounds overlap.
//
// Example: web-2 is listed, and its sidecar joins a second after the call has begun.
//
//	Start       Round{web-1}   web-2 stays open, because it is expected to join
//	RoundDone                  the machine looks at web-2 again every LookEvery
//	Wake        Round{web-2}   it has joined, and serves the method
//	RoundDone   Finished
//
// The scripts in testdata show each rule in this way.
//
//	call.go     a call, and the selection without a plan
//	policy.go   which kinds of instances a call waits for
//	judge.go    the state in a result, and whether a failure counts
//	audit.go    whether a call that has ended lacks an instance
//	machine.go  the events and outputs of calls with a plan
//	batch.go    their selection, their batches and their end
//	round.go    which instances are in the next round, and which get a result instead
//	wait.go     whether a call waits for an instance, and why
//	again.go    which instances are asked again
//	abcast.go   the order, the gaps and the limit of abcasts that wait
package planner
