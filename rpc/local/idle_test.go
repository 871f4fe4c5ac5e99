package local

import (
	"log/slog"
	"testing"
)

func TestAServerCreatesNoHandlerBeforeItsFirstRequest(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	if n := testing.AllocsPerRun(20, func() { AdminWithoutSocket(nil, log).stop() }); n > 500 {
		t.Fatalf("a new server has made %v allocations; an idle sidecar keeps this memory", n)
	}
}
