// Package instances decides what "all" means for a call. It compares the members with the lists of discovery and with
// the roll, selects the instances of a call, and judges which of their results count.
//
// An instance is one copy of an application. It is a member, or a source with a complete list reports it, or the roll
// has it. An instance that a source lists and that a call cannot be sent to is missing. Any other one without a sidecar
// is absent, until there is evidence of its end.
//
//	local.go      the condition that a sidecar states about its own instance
//	fold.go       which sidecars are one instance, and which of them knows about the application
//	withdrawn.go  when a list is evidence of an end
//	absent.go     the instances that may serve without a sidecar
//	rules.go      the table that decides about each instance; facts.go and judge.go ask it
//
// The package is pure. It does not call, wait or connect: package rpc/planner decides that with its answers.
package instances
