// Package world runs machines with whole nodes in virtual time, and records the truth about them. Packages explore and
// operations let things happen in it, and judge the results of calls by that record.
//
// A [World] has machines, a network and one discovery [Source]. Each change adds a [Moment] with the [Facts] of all
// machines, and each [Machine] knows which of its processes ran which request. So start, stop and cut off a sidecar
// only with the methods of this package: those of its node leave no record.
//
// The strategies for static lists, files and DNS are the real ones. Kubernetes and gossip are models, which read the
// record. The package has no rule about calls, and reads no state of the product.
//
// Machines can have clocks of their own; see [WithClocks]. That needs an overlay for Go's package time:
//
//	go test -overlay "$(tests/world/clocks/overlay)" ./tests/explore
//
// This package is not public API, and can change in any release.
package world
