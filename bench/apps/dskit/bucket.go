package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/grafana/dskit/kv/memberlist"
)

// A bucket has all entries by key. Of two entries with the same key, the later one counts.
type bucket map[string]entry

type entry struct {
	value []byte // never changed
	time  int64
}

// Merge adds the entries of another bucket, and returns those that are new.
func (b bucket) Merge(other memberlist.Mergeable, _ bool) (memberlist.Mergeable, error) {
	more, ok := other.(bucket)
	if !ok {
		return nil, fmt.Errorf("cannot merge %T", other)
	}
	changed := bucket{}
	for key, e := range more {
		if mine, exists := b[key]; !exists || mine.time < e.time {
			b[key], changed[key] = e, e
		}
	}
	if len(changed) == 0 {
		return nil, nil //nolint:nilnil // the interface demands it
	}
	return changed, nil
}

// MergeContent returns the keys. A waiting message is replaced by a later one with the same keys.
func (b bucket) MergeContent() []string { return slices.Collect(maps.Keys(b)) }

// RemoveTombstones does nothing, because the benchmark deletes nothing.
func (b bucket) RemoveTombstones(time.Time) (total, removed int) { return 0, 0 }

// Clone returns a copy.
func (b bucket) Clone() memberlist.Mergeable { return maps.Clone(b) }

// format encodes buckets: for each entry its time, and the key and the value with their lengths.
type format struct{}

func (format) CodecID() string { return "bench" }

func (format) Encode(value any) ([]byte, error) {
	entries, ok := value.(bucket)
	if !ok {
		return nil, fmt.Errorf("cannot encode %T", value)
	}
	var out []byte
	for key, e := range entries {
		out = binary.AppendVarint(out, e.time)
		out = append(binary.AppendUvarint(out, uint64(len(key))), key...)
		out = append(binary.AppendUvarint(out, uint64(len(e.value))), e.value...)
	}
	return out, nil
}

func (format) Decode(in []byte) (any, error) {
	in = slices.Clone(in) // the values stay in use
	entries := bucket{}
	for len(in) > 0 {
		at, n := binary.Varint(in)
		if n <= 0 {
			return nil, errors.New("an entry without a time")
		}
		in = in[n:]
		var fields [2][]byte
		for i := range fields {
			length, n := binary.Uvarint(in)
			if n <= 0 || uint64(len(in)-n) < length {
				return nil, errors.New("an incomplete entry")
			}
			fields[i], in = in[n:n+int(length)], in[n+int(length):]
		}
		entries[string(fields[0])] = entry{fields[1], at}
	}
	return entries, nil
}
