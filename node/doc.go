// Package node builds a Starling node from its parts and runs it. The binary, package starling, package clienttest and
// the tests all use it. Most of the package is work that needs several parts, which do not know each other.
//
// It changes nothing in the process: signals, GOMAXPROCS and the memory limit belong to the caller. It imports no
// discovery strategy.
//
// This package is not public API, and can change in any release.
// To run a node inside your program, use the root package, [github.com/starlingmesh/starling].
//
// # Files
//
//	node.go, parts.go, budget.go, version.go  the wiring: the parts, their settings and their shares of the memory
//	run.go, join.go, reload.go, leave.go      the life of a node
//	events.go                                 the outputs of the overlay go to the other parts
//	forward.go                                routes and the gateway
//	port*.go                                  looks at the application's port
//
//	sources.go, relay.go, recall.go           what discovery needs from the configuration and the overlay
//	instances.go, listing.go, hosts.go        what calls and the majority need from discovery
//	contacts.go                               whether static contacts are expected, and which ones are retired
//
//	recover*.go, repeat.go, report.go         drive package recovery
//	missed.go, served.go                      files for the next process
//	roll.go, roll_file.go                     the same for the roll
//	fingerprint.go                            which environment has written a file
//
//	admin.go, views.go, evidence.go           the admin API
//	debug.go, collect.go                      the archive of `starling debug`
//	probes.go, metrics*.go, page.go           health probes, metrics and the facts of the web UI
//	logging*.go                               a log that never blocks
package node
