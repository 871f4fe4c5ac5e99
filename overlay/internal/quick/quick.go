// Package quick decides how much of an exhaustive test runs. `go test -short` runs the quick part, `go test` runs all.
package quick

import "testing"

// Share reduces the seeds: the quick run tries one of every Share seeds.
const Share = 10

// Seeds returns how many of the seeds of a test to try: all, or a tenth of them with -short, at least one.
func Seeds(all uint64) uint64 {
	if testing.Short() {
		return max(1, all/Share)
	}
	return all
}
