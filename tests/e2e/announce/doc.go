// Package announce tests the announce strategy with real sidecars. Each sidecar has its own network namespace, and a switch connects
// them. The tests need root.
package announce
