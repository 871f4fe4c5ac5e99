package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"time"
)

const (
	// reloadWait is shorter than the deploy script's timeout, so that the script prints the handler's error.
	reloadWait  = 20 * time.Second
	reloadEvery = 100 * time.Millisecond
	watchEvery  = time.Second
)

type config struct {
	Version  string `json:"version"`
	Discount int    `json:"discount"`
}

// A configFile holds the last valid contents of a file.
type configFile struct {
	path string

	mu      sync.Mutex // load holds it while it reads, so that an older read cannot overwrite a newer one
	current config
}

func (f *configFile) load() (config, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	text, err := os.ReadFile(f.path)
	if err != nil {
		return config{}, err
	}
	var loaded config
	if err := json.Unmarshal(text, &loaded); err != nil {
		return config{}, fmt.Errorf("parse %s: %w", f.path, err)
	}
	f.current = loaded
	return loaded, nil
}

// reload serves the method config.reload, and returns the loaded version. A mounted ConfigMap changes late, so reload
// waits until the file has the wanted version, or fails. A recovery names no version, and gets the file as it is.
func (f *configFile) reload(ctx context.Context, wanted string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, reloadWait)
	defer cancel()
	for {
		// An error does not end the wait, because the wanted version may be the one that repairs the file.
		loaded, err := f.load()
		if wanted == "" {
			return loaded.Version, err
		}
		if err == nil && loaded.Version == wanted {
			return loaded.Version, nil
		}
		select {
		case <-time.After(reloadEvery):
		case <-ctx.Done():
			if err != nil {
				return "", err
			}
			return "", fmt.Errorf("%s has version %q instead of %q", f.path, loaded.Version, wanted)
		}
	}
}

// watch loads each change of the file until ctx ends. After an outage, a recovery can run before the file has changed,
// and no other call follows it.
func (f *configFile) watch(ctx context.Context, log *slog.Logger) {
	wasValid := true
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(watchEvery):
		}
		_, err := f.load()
		if err != nil && wasValid {
			log.Error("the shop keeps its previous configuration", "error", err)
		}
		wasValid = err == nil
	}
}

func (f *configFile) get() config {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current
}

func (f *configFile) serveGet(w http.ResponseWriter, _ *http.Request) { writeJSON(w, f.get()) }
