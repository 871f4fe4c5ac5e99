package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

func loadText(t *testing.T, text string) Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "starling.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(file)
	if err != nil {
		t.Fatalf("%v in:\n%s", err, text)
	}
	return c
}

func sourceFile(keys string) string {
	return "cluster: c\nlisten: 127.0.0.1:1\nsecurity: {insecure: true}\ndiscovery: {sources: [{" + keys + "}]}\n"
}

func TestTheShownConfigurationKeepsAnOmittedKeyOmitted(t *testing.T) {
	for _, keys := range []string{
		"kind: static, contacts: [a]",
		"kind: static, contacts: [a], complete: false",
		`kind: static, contacts: [a], complete: "false"`,
		"kind: static, contacts: [a], complete: true, forget_after: 24h",
		"kind: gossip", "kind: gossip, forget_after: 24h",
		"kind: announce", "kind: announce, forget_after: 5m",
	} {
		first := loadText(t, sourceFile(keys))
		shown := first.Redacted()
		for _, key := range []string{" complete:", " forget_after:"} {
			if strings.Contains(shown, key) != strings.Contains(keys, key) {
				t.Errorf("%s: only one of the file and the output has%s", keys, key)
			}
		}
		if again := loadText(t, shown); again.Redacted() != shown {
			t.Errorf("%s: the output loads as:\n%s", keys, again.Redacted())
		}
	}
}

func TestOnlyAForgetAfterThatIsSetReachesCalls(t *testing.T) {
	self := discovery.Sidecar{
		Addrs: func() []string { return nil },
		Keys:  func(string) [][]byte { return [][]byte{make([]byte, 32)} },
		Log:   slog.New(slog.DiscardHandler),
	}
	for _, kind := range []string{"static, contacts: [a]", "gossip", "announce"} {
		for key, want := range map[string]time.Duration{"": 0, ", forget_after: 24h": 24 * time.Hour} {
			source, err := loadText(t, sourceFile("kind: "+kind+key)).Discovery.Sources[0].Options.Source(self)
			if err != nil || source.ForgetAfter != want {
				t.Errorf("%s%s: got %v (%v), want %v", kind, key, source.ForgetAfter, err, want)
			}
			if kind == "announce" && !source.DropsRunning {
				t.Error("announce takes silence for evidence")
			}
		}
	}
}
