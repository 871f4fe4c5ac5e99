//go:build !linux

package cli

// processAt is not available on this operating system.
func processAt(string) int { return 0 }
