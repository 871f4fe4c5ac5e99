// Package folder discovers nodes from file names, such as 10.0.0.1:7827.
package folder

import (
	"context"
	"os"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// Config implements [discovery.Options].
type Config struct{ Path string }

// Validate accepts every path.
func (Config) Validate() error { return nil }

// Source polls the directory.
func (c Config) Source(discovery.Sidecar) (discovery.Source, error) {
	names := discovery.NewNames(nil)
	poll := discovery.NewPoll(5*time.Second, 0, 0, func(ctx context.Context) discovery.Round {
		files, err := os.ReadDir(c.Path)
		if err != nil {
			return discovery.Round{Err: discovery.Unasked(err)}
		}
		var entries []discovery.Entry
		for _, file := range files {
			entries = append(entries, discovery.Entry{Addr: file.Name()})
		}
		return names.Round(ctx, entries, true)
	})
	return discovery.Source{Strategy: poll, Refresh: poll.Refresh}, nil
}
