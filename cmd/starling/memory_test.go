package main

import (
	"runtime/debug"
	"testing"
)

func TestTheMemoryLimitStaysTheSameWhenTheNodeStartsAgain(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	first, second := useMemory().Max(), useMemory().Max()
	if first == 0 || first != second {
		t.Errorf("the budget is %d bytes, and %d bytes after another start", first, second)
	}
}
