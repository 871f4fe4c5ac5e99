package health

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/discovery"
)

func TestOnlyAnOwnEntryWithAddressesOfOtherMachinesGetsANote(t *testing.T) {
	const advertised, owned, ofInterface, far = "203.0.113.1:1", "127.0.0.2:1", "127.0.0.1:1", "203.0.113.2:1"
	for name, c := range map[string]struct {
		use              discovery.Use
		addrs            []string
		isGone, wantNote bool
	}{
		"own entry":               {use: discovery.UseSelf, addrs: []string{owned, far}, wantNote: true},
		"it has led back":         {use: discovery.UseLedBack, addrs: []string{owned, far}, wantNote: true},
		"a member shares it":      {use: discovery.UseContact, addrs: []string{advertised, far}, wantNote: true},
		"one machine":             {use: discovery.UseSelf, addrs: []string{advertised, owned, ofInterface}},
		"one address, behind NAT": {use: discovery.UseSelf, addrs: []string{far}},
		"entry of another node":   {use: discovery.UseContact, addrs: []string{far, "203.0.113.3:1"}},
		"no longer listed":        {use: discovery.UseSelf, addrs: []string{owned, far}, isGone: true},
	} {
		entry := discovery.Explained{Addrs: c.addrs, Use: c.use, Listed: !c.isGone}

		got := sharedEntryNote([]discovery.Explained{entry}, []string{advertised}, func(a string) bool { return a == owned })

		isNote := len(got) == 1 && got[0].OK && strings.HasSuffix(got[0].Saw, "machines: "+far)
		if isNote != c.wantNote || (!isNote && len(got) > 0) {
			t.Errorf("%s: got %+v, want a note: %t", name, got, c.wantNote)
		}
	}
}
