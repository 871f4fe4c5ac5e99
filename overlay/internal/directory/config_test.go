package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestValidate(t *testing.T) {
	cfg := Default()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	for _, spoil := range []func(*Config){
		func(c *Config) { c.PingEvery = 0 }, func(c *Config) { c.SuspectMin = c.SuspectMax + 1 }, func(c *Config) { c.Committee = 0 },
		func(c *Config) { c.StoppedMax = c.PurgeAfter + 1 }, func(c *Config) { c.ChunkBytes = protocol.MaxFrame },
	} {
		cfg := Default()
		spoil(&cfg)
		if cfg.Validate() == nil {
			t.Errorf("accepted %+v", cfg)
		}
	}
}

func TestSlowDownStretchesOnlyTheFailureDetection(t *testing.T) {
	cfg := Default()
	cfg.SlowDown(3)
	if cfg.DetectionFactor != 3 || cfg.PingEvery != 3*time.Second || cfg.SyncEvery != Default().SyncEvery {
		t.Errorf("got %+v, want slower pings and the same exchanges", cfg)
	}
}
