package dns

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/discovery"
)

// twoTargets returns a server whose two SRV names have the same two targets, without addresses.
func twoTargets(t *testing.T) (*server, Config) {
	t.Helper()
	s := newServer(t)
	cfg := testConfig(s)
	cfg.Names = []string{"_one._tcp.example.", "_two._tcp.example."}
	for _, name := range cfg.Names {
		s.set(name, "SRV", "1 1 7000 b.example.", "1 1 7000 a.example.")
	}
	return s, cfg
}

func TestATargetWithoutAnAddressIsNamedUnlessItIsASeed(t *testing.T) {
	for name, edit := range map[string]func(*Config){
		"complete": func(*Config) {},
		"sample":   func(c *Config) { c.Sampling = always },
		"seeds":    func(c *Config) { c.Complete = false },
	} {
		s, cfg := twoTargets(t)
		s.set("a.example.", "A", "10.0.0.1")
		edit(&cfg)
		var want []string
		if cfg.Complete {
			want = []string{"b.example:7000"}
		}

		found, err := discovery.Look(t.Context(), mustNew(t, cfg))
		if err != nil || !slices.Equal(found.Addressless, want) {
			t.Errorf("%s: got %v and the error %v, want %v", name, found.Addressless, err, want)
		}
	}
}

func TestTargetsWithoutAnAddressCountOnlyWhileNoTargetHasOne(t *testing.T) {
	s, cfg := twoTargets(t)
	d := mustNew(t, cfg)
	for _, step := range []struct {
		addrs   []string // of the first target
		counted int
	}{{nil, 2}, {[]string{"10.0.0.1"}, 0}, {nil, 2}} {
		s.set("a.example.", "A", step.addrs...)
		list, _ := d.queryAll(t.Context()).Seen.(discovery.Complete)
		if list.Unresolved != step.counted || len(list.Candidates) != len(step.addrs) {
			t.Errorf("got %+v, want %+v", list, step)
		}
	}
}
