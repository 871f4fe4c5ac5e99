package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/pprof"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A debugSource is a file that the sidecar can provide.
type debugSource struct {
	Name        string
	Description string // without a full stop
	Read        func(ctx context.Context) ([]byte, error)
}

// collect reads all sources at the same time and returns one file for each. A source that has not returned within the time limit is
// missing: if a part of the sidecar hangs, the files of the others are still available.
func collect(ctx context.Context, limit time.Duration, sources []debugSource) []*starlingv1.DebugFile {
	type result struct {
		source int
		data   []byte
		err    error
	}
	results := make(chan result, len(sources)) // a late result blocks nothing
	for i, s := range sources {
		go func() { // not waited for, because it may hang
			r := result{source: i, err: errors.New("reading it caused a panic")}
			defer func() { _ = recover(); results <- r }() // a mistake here must not end the sidecar
			r.data, r.err = s.Read(ctx)
		}()
	}
	files := make([]*starlingv1.DebugFile, len(sources))
	for i, s := range sources {
		files[i] = &starlingv1.DebugFile{Name: s.Name, Description: s.Description, Error: fmt.Sprintf("not complete after %v; this part of the sidecar may hang", limit)}
	}
	end := time.After(limit)
	for range sources {
		select {
		case r := <-results:
			files[r.source].Data, files[r.source].Error = r.data, ""
			if r.err != nil {
				files[r.source].Error = r.err.Error()
			}
		case <-end:
			return files
		}
	}
	return files
}

// asJSON returns a function for Source.Read. It encodes a value or a message of the API.
func asJSON(read func(ctx context.Context) (any, error)) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		value, err := read(ctx)
		if err != nil {
			return nil, err
		}
		var text []byte
		if m, ok := value.(proto.Message); ok {
			text, err = api.MarshalJSON(m)
		} else {
			text, err = json.Marshal(value)
		}
		if err != nil {
			return nil, fmt.Errorf("encode: %w", err)
		}
		var out bytes.Buffer
		if err := json.Indent(&out, text, "", "  "); err != nil {
			return nil, fmt.Errorf("format: %w", err)
		}
		return out.Bytes(), nil
	}
}

// profiles returns the profiles of this process. The CPU profile takes the given time; 0 means none.
func profiles(cpu time.Duration) []debugSource {
	profile := func(name string, format int) func(context.Context) ([]byte, error) {
		return func(context.Context) ([]byte, error) {
			var out bytes.Buffer
			err := pprof.Lookup(name).WriteTo(&out, format)
			return out.Bytes(), err
		}
	}
	const stacks = 2 // the format of a panic
	list := []debugSource{
		{"goroutines.txt", "stacks of all goroutines of the sidecar; shows where it hangs", profile("goroutine", stacks)},
		{"heap.pprof", "memory in use, by the place in the code; for `go tool pprof`", profile("heap", 0)},
	}
	if cpu == 0 {
		return list
	}
	return append(list, debugSource{"cpu.pprof", fmt.Sprintf("CPU time during %v, by the place in the code; for `go tool pprof`", cpu), func(ctx context.Context) ([]byte, error) {
		var out bytes.Buffer
		if err := pprof.StartCPUProfile(&out); err != nil {
			return nil, fmt.Errorf("start the profile: %w", err)
		}
		_ = idle.Sleep(ctx, cpu)
		pprof.StopCPUProfile()
		return out.Bytes(), nil
	}})
}
