package config

import (
	"fmt"
	"testing"
)

func TestCallsMaxIsCappedWithAWarning(t *testing.T) {
	for given, warnings := range map[int]int{2048: 0, 5000: 1} {
		c := mustParse(t, fmt.Sprintf("api: {calls_max: %d}", given))
		if c.API.OpenCalls() != 2048 || len(c.Warnings) != warnings {
			t.Errorf("%d counts as %d with %v, want 2048 and %d warnings", given, c.API.OpenCalls(), c.Warnings, warnings)
		}
	}
}
