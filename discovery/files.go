package discovery

import (
	"bytes"
	"io"

	"github.com/starlingmesh/starling/internal/base/atomicfile"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// ReadFile returns the content of a file without a byte order mark, which Windows editors write. A file with more than limit
// bytes is an error.
func ReadFile(path string, limit int) ([]byte, error) {
	data, err := userfile.Read(path, limit)
	return bytes.TrimPrefix(data, []byte(userfile.BOM)), err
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
