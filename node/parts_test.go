package node

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/node/config"
)

// Each part of the sidecar checks its own configuration. It must accept the lowest and the highest value of every key.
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
	}
}

func TestASocketWithoutPermissionsAdmitsOnlyItsOwner(t *testing.T) {
	if s, err := socketConfig(config.API{Mode: "0000"}); err != nil || s.Mode != 0o600 {
		t.Errorf("got the mode %o and %v, want 600", s.Mode, err)
	}
}
