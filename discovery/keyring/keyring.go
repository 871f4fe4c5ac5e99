// Package keyring holds the encryption keys of a strategy that encrypts its messages. The first key encrypts, and all keys
// decrypt. The package never writes or logs a key.
package keyring

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// KeyLen is the length of a key in bytes.
const KeyLen = 32

const keysMax = 16 // a message with an unknown key is tried with all of them

// ErrNoKey means that there is neither a file nor a pre-shared key from which to derive a key.
var ErrNoKey = errors.New("no encryption key; set keyring_file, which is required if the cluster uses certificates")

// Ring is a list of keys. Its methods can be called from any goroutine.
type Ring struct {
	path    string          // empty: the keys come from current
	current func() [][]byte // nil if there is a file

	reloading sync.Mutex // guards file
	file      disk.Reader[[][]byte]

	mu   sync.Mutex // guards keys
	keys [][]byte   // never empty; the list is replaced and never changed
}

// Open returns the keys in a file or, if path is empty, those that current returns. The file contains one key per line in
// base64, and # begins a comment; or a JSON list of keys, which is the format of Serf.
func Open(path string, current func() [][]byte) (*Ring, error) {
	r := &Ring{path: path, current: current}
	if path == "" && (current == nil || len(current()) == 0) {
		return nil, ErrNoKey
	}
	keys, err := r.read()
	if err == nil {
		r.keys = keys
	}
	return r, err
}

// Keys returns the keys. The caller must not change them.
func (r *Ring) Keys() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keys
}

// Reload reads the keys again and reports whether they changed. After an error, the previous keys remain.
// A file that does not respond within three seconds is an error.
func (r *Ring) Reload() (changed bool, err error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	keys, err := r.file.Read(context.Background(), "keyring_file", disk.SlowAfter, r.read)
	if err != nil {
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.EqualFunc(keys, r.keys, bytes.Equal) {
		return false, nil
	}
	r.keys = keys
	return true, nil
}

func (r *Ring) read() ([][]byte, error) {
	if r.path == "" {
		keys := r.current()
		return keys, check(keys)
	}
	text, err := userfile.ReadText(r.path, userfile.SecretMax)
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "keyring_file: %w", err)
	}
	keys, err := parse(text)
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "keyring_file: %s: %w", r.path, err)
	}
	return keys, nil
}

// parse parses the content of a file. Its errors contain the number of a key and never the key.
func parse(text []byte) ([][]byte, error) {
	var words []string
	var lines []int // of the words; none for JSON
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("[")) {
		if err := json.Unmarshal(text, &words); err != nil {
			return nil, errors.New("the file begins like JSON, but is not a JSON list of strings")
		}
	} else {
		for number, line := range userfile.Lines(text) {
			words, lines = append(words, line), append(lines, number)
		}
	}
	keys := make([][]byte, 0, len(words))
	for i, w := range words {
		key, err := base64.StdEncoding.DecodeString(w)
		if err != nil {
			err = fmt.Errorf("key %d is not base64", i+1)
		} else if len(key) != KeyLen {
			err = wrongLength(i, key)
		}
		if err != nil && lines != nil {
			err = fmt.Errorf("line %d: %w", lines[i], err)
		}
		if err != nil {
			return nil, fmt.Errorf("%w; create a key with `head -c 32 /dev/urandom | base64`", err)
		}
		keys = append(keys, key)
	}
	return keys, check(keys)
}

func check(keys [][]byte) error {
	if len(keys) == 0 || len(keys) > keysMax {
		return fmt.Errorf("found %d keys; there must be 1 to %d", len(keys), keysMax)
	}
	for i, k := range keys {
		if len(k) != KeyLen {
			return wrongLength(i, k)
		}
	}
	return nil
}

func wrongLength(index int, key []byte) error {
	return fmt.Errorf("key %d has %d bytes instead of %d", index+1, len(key), KeyLen)
}

// CheckFile returns an error if path is not empty and Open would reject the file.
func CheckFile(path string) error {
	if path == "" {
		return nil
	}
	_, err := Open(path, nil)
	return err
}
