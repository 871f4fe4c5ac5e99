package config

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/keys"
)

func TestAChangeOfAFileOrItsSecretIsNoticed(t *testing.T) {
	dir := t.TempDir()
	file, key := filepath.Join(dir, "starling.yaml"), filepath.Join(dir, "key")
	old := time.Now().Add(-time.Hour)
	write := func(path, text string, at time.Time) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
	}
	load := func() Config {
		t.Helper()
		c, err := Load(file)
		if err != nil {
			t.Fatal(err)
		}
		if c.Files.Changed(time.Now()) {
			t.Error("a change is reported immediately after the files were read")
		}
		return c
	}
	text := "cluster: c\nsecurity: {key: 'file:" + key + "'}\n"
	write(file, text, old)
	write(key, keys.New().Reveal(), old)
	before := load()

	write(key, keys.New().Reveal(), old.Add(time.Minute))
	if !before.Files.Changed(time.Now()) {
		t.Error("the new key was not noticed")
	}
	after := load()
	if after.Security.Key == before.Security.Key || len(NeedRestart(before, after)) > 0 {
		t.Errorf("a new key needs a restart: %v", NeedRestart(before, after))
	}

	now := time.Now()
	write(file, text+"tuning: {peers: 7}\nlog: {level: debug}\n", now)
	if after.Files.Changed(now.Add(settled / 2)) {
		t.Error("the file may be incomplete")
	}
	if !after.Files.Changed(now.Add(settled)) {
		t.Error("the new configuration was not noticed")
	}
	if got := NeedRestart(after, load()); !slices.Equal(got, []string{"tuning"}) {
		t.Errorf("%v need a restart", got)
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	gone, err := Load(file)
	if err == nil || gone.Files.Changed(time.Now()) {
		t.Errorf("the missing file is read again and again: %v", err)
	}
	write(file, text, old)
	if !gone.Files.Changed(time.Now()) {
		t.Error("the restored file was not noticed")
	}
}
