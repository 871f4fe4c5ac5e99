// Package recovery decides which instances have missed a call, and when each one gets the method that makes up for it,
// such as a flush after lost purges.
//
// The sidecar of the caller notices a miss (misses.go), and writes a [Mark] into the replicated state (sharing.go).
// So the mark outlives its caller, and all callers share it. A mark has no request. An instance that was not
// there for a call is marked when it appears (arrivals.go). For one that stays away, calls are only counted
// (absent.go). One that has outlasted all other sidecars and their marks adds its own (survivor.go).
//
// Each node runs a [Machine] on the same marks. It derives the status of each instance (status.go), and which node
// executes its recovery and when (turns.go, order.go). Nodes exchange no messages for that. If they disagree, an
// instance gets one recovery too many, and never one too few.
//
// If an instance allows it, the caller first tries to do without a mark: it keeps the missed requests and
// repeats them (debt.go). The state has a hold meanwhile, which becomes a mark if the caller is lost (hold.go,
// adopt.go). Many callers also use their holds to share the mark of an absent instance (crowd.go).
//
// The package is a pure state machine. It reads no clock and makes no call: package node does that with its outputs.
//
// This package is not public API, and can change in any release.
package recovery
