// Package instances decides what "all" means for a call. It compares the members with the lists of discovery, by name,
// selects the instances of a call, and judges which of their results count.
//
// An instance is one copy of an application. It is a member, or a source with a complete list reports it, or both. An
// instance that a source lists and that a call cannot be sent to is missing.
//
// The table in rules.go makes all decisions about an instance. [Local] has the start and the stop of a sidecar's own
// instance, and how they reach callers.
//
// The package is pure. It does not call, wait or connect: package rpc/planner decides that with its answers.
package instances
