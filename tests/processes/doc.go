// Package processes tests the binary with real processes, for what virtual time cannot show: signals, users, cgroups,
// terminals and upgrades. Package clustertest starts them.
//
// This package is not public API, and can change in any release.
package processes
