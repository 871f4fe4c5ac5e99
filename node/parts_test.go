package node

import (
	"cmp"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Only package config checks ranges, so each part must work with the lowest and the highest value of every key.
func TestEveryPartAcceptsWhatTheConfigurationAllows(t *testing.T) {
	for _, highest := range []bool{false, true} {
		t.Chdir(t.TempDir()) // paths of sockets must be short
		text := "cluster: c\nname: n\nlisten: 127.0.0.1:0\nsecurity: {insecure: true}\n"
		section := ""
		for _, k := range config.Keys() {
			low, high, bounded := strings.Cut(k.Allowed(), " to ")
			isInList := k.Source != "" || strings.HasPrefix(k.Path, "forward.")
			if isInList || !bounded {
				continue
			}
			if highest {
				low = high
			}
			at, name, nested := strings.Cut(k.Path, ".")
			switch {
			case !nested:
				text += k.Path + ": " + low + "\n"
				continue
			case at != section:
				section = at
				text += at + ":\n"
				if at == "api" {
					text += "  socket: " + filepath.Join(".", "api.sock") + "\n"
				}
			}
			text += "  " + name + ": " + low + "\n"
		}
		cfg, err := config.Parse("f", []byte(text))
		if err == nil {
			err = cfg.Validate("f")
		}
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		n, err := New(t.Context(), Options{Config: cfg, Log: NewLogger(io.Discard, cfg.Log)})
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		n.Close()
		wantOverlayFits(t, cfg, nil)
		wantOverlayFits(t, cfg, memory.New(1))
	}
}

// wantOverlayFits checks the relations among the overlay's defaults and the values that a node derives.
func wantOverlayFits(t *testing.T, cfg config.Config, budget *memory.Budget) {
	t.Helper()
	o := overlay.Default()
	tuneCore(&o, cfg)
	fitInto(budget, &o)

	const frame = protocol.MaxFrame - 64<<10 // the rest is for the fields around a body
	const largestEntry = protocol.StateOverhead + protocol.MaxName + protocol.MaxStateValue
	v := o.Core.Views
	b := o.Core.Broadcast
	d := o.Core.Directory
	s := o.Core.State
	for what, isAscending := range map[string]bool{
		"the floor and the views":     ascends(1, v.Floor, v.Active, v.Passive),
		"the hops of a walk":          ascends(v.PRWL, v.ARWL),
		"a shuffle and its message":   ascends(1+v.ShuffleActive+v.ShufflePassive, protocol.MaxPeers),
		"a redirect and its message":  ascends(v.Redirect, protocol.MaxPeers),
		"the pauses of refills":       ascends(v.RefillEvery, v.RefillSlowest),
		"the cool-downs":              ascends(max(v.CoolDown, v.RefusalWait), v.CoolDownMax),
		"the retries of contacts":     ascends(v.ContactRetry, v.ContactRetryMax),
		"announcement and request":    ascends(b.AnnounceEvery+1, b.GraftAfter, b.GraftAfterMax),
		"request and gap":             ascends(b.ExpectFor+1, b.GiveUpAfter),
		"cache and window":            ascends(b.CacheFor+1, b.WindowFor),
		"the times of last numbers":   ascends(b.LastAfter...),
		"a body and its frame":        ascends(b.BodyMax, frame),
		"a body and its queues":       ascends(b.BodyMax+1<<10, min(b.CacheBytes, b.OrderTotal)),
		"a probe and the next one":    ascends(max(d.ProbeTimeout, d.SweepEvery), d.ProbeEvery),
		"second probe and accusation": ascends(d.ConfirmAfter+1, d.AccuseAfter),
		"probe and suspicion":         ascends(d.ProbeTimeout, d.SuspectMin, d.SuspectMax),
		"ping and denial":             ascends(d.PingEvery, d.DenyFor),
		"the delays of a batch":       ascends(d.BatchMin, d.BatchMax),
		"pause, record and tombstone": ascends(d.GapMax, d.StoppedMax, d.PurgeAfter, d.TombstoneFor),
		"two committees and a record": ascends(2*d.Committee, protocol.MaxOpinions),
		"members and their frame":     ascends(d.ChunkBytes, protocol.MaxFrame/2),
		"entries and their frame":     ascends(s.ChunkBytes+s.OwnerBytes, frame),
		"entry, owner and all owners": ascends(largestEntry, s.OwnerBytes, s.TotalBytes),
	} {
		if !isAscending {
			t.Errorf("with %+v, these values are not in ascending order: %s", cfg.Tuning, what)
		}
	}
}

func ascends[T cmp.Ordered](values ...T) bool { return slices.IsSorted(values) }

func TestASocketWithoutPermissionsAdmitsOnlyItsOwner(t *testing.T) {
	if s, err := socketConfig(config.API{Mode: "0000"}); err != nil || s.Mode != 0o600 {
		t.Errorf("got the mode %o and %v, want 600", s.Mode, err)
	}
}
