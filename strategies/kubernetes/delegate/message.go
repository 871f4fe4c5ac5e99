package delegate

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/starlingmesh/starling/discovery"
)

const (
	candidatesMax = 1000    // in one message
	messageMax    = 4 << 20 // bytes, uncompressed
)

// message is a broadcast of a watching node. Without changes, it is a heartbeat.
type message struct {
	Version    uint64                `json:"version"`              // resource version of the changes
	Hash       uint64                `json:"hash"`                 // of the sender's table after the changes
	Err        string                `json:"error,omitempty"`      // why the sender cannot watch
	Candidates []discovery.Candidate `json:"candidates,omitempty"` // new and changed ones
	Removed    []string              `json:"removed,omitempty"`    // keys

	from string // ID of the sender
}

// encode returns the message as compressed JSON.
func (m *message) encode() []byte {
	var b bytes.Buffer
	z, err := flate.NewWriter(&b, flate.BestSpeed)
	if err == nil {
		err = json.NewEncoder(z).Encode(m)
	}
	if err == nil {
		err = z.Close()
	}
	if err != nil {
		panic(err) // a buffer accepts everything, and all types can be encoded
	}
	return b.Bytes()
}

// A decompressor has tables and a window of 40 KiB, which is far more than most messages.
type decompressor interface {
	io.Reader
	flate.Resetter
}

var decompressors = sync.Pool{New: func() any { return flate.NewReader(bytes.NewReader(nil)) }}

func decode(data []byte) (m message, err error) {
	z, _ := decompressors.Get().(decompressor) // flate.NewReader promises both methods
	defer decompressors.Put(z)
	if err := z.Reset(bytes.NewReader(data), nil); err != nil {
		return message{}, fmt.Errorf("decode a message: %w", err)
	}
	if err := json.NewDecoder(io.LimitReader(z, messageMax)).Decode(&m); err != nil {
		return message{}, fmt.Errorf("decode a message: %w", err)
	}
	return m, nil
}
