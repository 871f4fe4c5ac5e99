package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	first  = `{"version": "v1", "discount": 5}`
	second = `{"version": "v2", "discount": 10}`
	broken = `{"version": "v2", "discount": "ten"}`
)

// replace changes a file in one step, as the kubelet does.
func replace(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

func loadFirst(t *testing.T) *configFile {
	t.Helper()
	f := &configFile{path: filepath.Join(t.TempDir(), "config.json")}
	replace(t, f.path, first)
	if _, err := f.load(); err != nil {
		t.Fatal(err)
	}
	return f
}

func wantDiscount(t *testing.T, f *configFile, want int) {
	t.Helper()
	if got := f.get().Discount; got != want {
		t.Errorf("the discount is %d, want %d", got, want)
	}
}

func TestAReloadWaitsForTheWantedVersion(t *testing.T) {
	for name, before := range map[string]string{"an old file": first, "a broken file": broken} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := loadFirst(t)
				replace(t, f.path, before)
				reloaded := make(chan error)
				go func() {
					_, err := f.reload(t.Context(), "v2")
					reloaded <- err
				}()

				time.Sleep(15 * time.Second)
				replace(t, f.path, second)

				if err := <-reloaded; err != nil {
					t.Errorf("the reload failed with %v, want it to wait for the new file", err)
				}
				wantDiscount(t, f, 10)
			})
		})
	}
}

func TestAReloadWithoutTheWantedVersionFailsBeforeTheScriptsTimeout(t *testing.T) {
	for text, want := range map[string]string{first: `version "v1" instead of "v2"`, broken: "cannot unmarshal"} {
		synctest.Test(t, func(t *testing.T) {
			f := loadFirst(t)
			replace(t, f.path, text)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()

			_, err := f.reload(ctx, "v2")

			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the reload returned %v, want an error with %q", err, want)
			}
			if ctx.Err() != nil {
				t.Error("the reload lasted until the script's timeout, want it to fail earlier")
			}
			wantDiscount(t, f, 5)
		})
	}
}

func TestARecoveryLoadsTheFileAsItIs(t *testing.T) {
	f := loadFirst(t)
	replace(t, f.path, second)

	version, err := f.reload(t.Context(), "")

	if version != "v2" || err != nil {
		t.Errorf("the recovery returned %q and %v, want v2", version, err)
	}
}

func TestTheWatchSkipsABrokenFileAndLoadsTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := loadFirst(t)
		go f.watch(t.Context(), slog.New(slog.DiscardHandler))

		replace(t, f.path, broken)
		time.Sleep(time.Minute)
		wantDiscount(t, f, 5)

		replace(t, f.path, second)
		time.Sleep(2 * watchEvery)
		wantDiscount(t, f, 10)
	})
}
