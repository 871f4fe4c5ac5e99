// Package race lets tests adapt to the race detector, which makes code about ten times slower.
package race

// Size returns small with the race detector, and full without it. It is for a loop whose further rounds only repeat what the goroutines have
// done already. A target of the Makefile must run the test without the race detector, too.
func Size[T any](full, small T) T {
	if Enabled {
		return small
	}
	return full
}
