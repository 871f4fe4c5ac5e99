package overlay

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A node with another key stays alone. Its log must name the reason.
func TestAFailedDialIsAWarningIfAnOperatorMustAct(t *testing.T) {
	otherKey, err := keys.FromKeys("test", keys.New())
	if err != nil {
		t.Fatal(err)
	}
	b := newNode(t, "b")
	for name, test := range map[string]struct {
		change func(*Config)
		expect peer.ID
		addr   string
		want   string // empty: nothing at the default level
	}{
		"a wrong key":                 {change: func(c *Config) { c.Keys = otherKey }, addr: b.Addr().String(), want: "security.key"},
		"another cluster":             {change: func(c *Config) { c.Cluster = "other" }, addr: b.Addr().String(), want: "cluster"},
		"a contact that is not there": {addr: closedPort},
		"a member that is not there":  {expect: peer.ID{1}, addr: closedPort},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			a := newLoggedNode(t, "a", slog.New(slog.NewTextHandler(&log, nil)), func(c *Config) {
				if test.change != nil {
					test.change(c)
				}
			})
			a.dials(protocol.LinkOverlay, test.expect, test.addr)
			if err := a.stop(); err != nil {
				t.Fatal(err)
			}
			lines := strings.Count(log.String(), "addr="+test.addr+" why=")
			switch {
			case test.want == "" && lines > 0:
				t.Errorf("logged although an operator can do nothing:\n%s", log.String())
			case test.want != "" && (lines != 1 || !strings.Contains(log.String(), test.want)):
				t.Errorf("%d lines, want one with %q:\n%s", lines, test.want, log.String())
			}
		})
	}
}

func TestAConnectionToItselfLogsNoWarning(t *testing.T) {
	var log bytes.Buffer
	a := newLoggedNode(t, "a", slog.New(slog.NewTextHandler(&log, nil)))
	a.dials(protocol.LinkOverlay, peer.ID{}, a.Addr().String())
	awaitRefused(a, "connected_to_self", 1)
	if err := a.stop(); err != nil || strings.Contains(log.String(), "WARN") {
		t.Errorf("%v\n%s", err, log.String())
	}
}
