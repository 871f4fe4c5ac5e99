package discovery

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/starlingmesh/starling/internal/atomicfile"
)

// ReadFile returns the content of a file without a byte order mark, which Windows editors write. A file with more than limit
// bytes is an error.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	if len(data) > limit {
		return nil, Classed(Misconfigured, "%s is longer than %d bytes", path, limit)
	}
	return bytes.TrimPrefix(data, []byte("\ufeff")), nil
}

// WriteFile replaces a file in one step, so that readers never see a part of it, not even after a crash. Only the owner can read
// the file.
func WriteFile(path string, data []byte) error {
	return ReplaceFile(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// ReplaceFile is WriteFile for data that write produces in parts.
func ReplaceFile(path string, write func(io.Writer) error) error {
	return atomicfile.Replace(path, write)
}
