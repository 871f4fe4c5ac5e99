package keyring

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/userfile/userfiletest"
)

func key(b byte) []byte { return bytes.Repeat([]byte{b}, KeyLen) }

func encoded(b byte) string { return base64.StdEncoding.EncodeToString(key(b)) }

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReloadReadsTheFileAndKeepsTheKeysAfterAnError(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	write(t, path, "\ufeff# new\n"+encoded(1)+"\n"+encoded(2)+" # old\n")
	r, err := Open(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	want := func(keys ...byte) {
		t.Helper()
		have := r.Keys()
		if len(have) != len(keys) {
			t.Fatalf("got %d keys, want %d", len(have), len(keys))
		}
		for i, b := range keys {
			if !bytes.Equal(have[i], key(b)) {
				t.Errorf("key %d is not number %d", i, b)
			}
		}
	}
	want(1, 2)
	if changed, err := r.Reload(); changed || err != nil {
		t.Errorf("unchanged file: %v, %v", changed, err)
	}
	write(t, path, `["`+encoded(3)+`","`+encoded(1)+`"]`)
	if changed, err := r.Reload(); !changed || err != nil {
		t.Errorf("changed file: %v, %v", changed, err)
	}
	want(3, 1)
	write(t, path, "half a ke")
	if changed, err := r.Reload(); changed || err == nil {
		t.Errorf("invalid file: %v, %v", changed, err)
	}
	want(3, 1)
}

func TestDerivedKeysFollowTheKeyOfTheCluster(t *testing.T) {
	keys := [][]byte{key(1)}
	r, err := Open("", func() [][]byte { return keys })
	if err != nil {
		t.Fatal(err)
	}
	keys = [][]byte{key(2), key(1)}
	if changed, err := r.Reload(); !changed || err != nil || len(r.Keys()) != 2 {
		t.Errorf("changed %v, %v", changed, err)
	}
}

func TestErrorsContainThePathAndNoKey(t *testing.T) {
	short := base64.StdEncoding.EncodeToString([]byte("sesame sesame"))
	for name, tt := range map[string]struct{ text, want string }{
		"empty":      {"# none\n", "found 0 keys"},
		"not base64": {encoded(1) + "\nopen sesame!\n", "line 2: key 2 is not base64"},
		"short":      {short, "key 1 has 13 bytes instead of 32"},
		"json":       {`[1]`, "not a JSON list of strings"},
		"many":       {strings.Repeat(encoded(1)+"\n", keysMax+1), "found 17 keys"},
		"long":       {strings.Repeat("#", 64<<10+1), "longer than"},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "keys")
			write(t, path, tt.text)
			_, err := Open(path, nil)
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) {
				t.Errorf("got %v, want %s and the path", err, tt.want)
			}
			if err != nil && (strings.Contains(err.Error(), "sesame") || strings.Contains(err.Error(), short)) {
				t.Errorf("the error contains a part of the file: %v", err)
			}
		})
	}
	if _, err := Open(filepath.Join(t.TempDir(), "none"), nil); err == nil {
		t.Error("no error for a missing file")
	}
	if _, err := Open("", nil); err == nil || !strings.Contains(err.Error(), "keyring_file") {
		t.Errorf("without keys: %v", err)
	}
}

func TestEveryWayToSaveTheFileGivesTheSameKeys(t *testing.T) {
	for way, save := range userfiletest.Ways {
		path := filepath.Join(t.TempDir(), "keys")
		write(t, path, string(save(encoded(1)+" # new\n"+encoded(2)+"\n")))
		if r, err := Open(path, nil); err != nil || len(r.Keys()) != 2 {
			t.Errorf("%s: %v", way, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(encoded(1) + " # new\n"))
	f.Add([]byte(`["` + encoded(1) + `"]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if keys, err := parse(text); err == nil && len(keys[0]) != KeyLen {
			t.Errorf("a key has %d bytes", len(keys[0]))
		}
	})
}
