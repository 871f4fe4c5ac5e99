package buckets

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// A file consists of parts. Each part begins with its length (4 bytes, big-endian). The first part is the head, in JSON, and the
// others are messages of the overlay with entries. An empty part is the last one. A checksum of everything before it follows (CRC-32C).

// format is the version of the format.
const format = 1

// partBytes is the size at which a part with entries ends. It can be larger by one entry.
const partBytes = 256 << 10

type head struct {
	Format  int       `json:"format"`
	Cluster string    `json:"cluster"`
	Saved   time.Time `json:"saved"`
}

// Saved is the content of a file.
type Saved struct {
	Cluster string
	At      time.Time // when it was saved
	Entries []protocol.SharedEntry
}

func newSum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

func writeFile(to io.Writer, h head, entries []*protocol.SharedEntry) error {
	text, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode the head: %w", err)
	}
	sum := newSum()
	w := bufio.NewWriterSize(io.MultiWriter(to, sum), partBytes)
	add := func(part []byte) { // Flush returns the errors
		_, _ = w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(part))))
		_, _ = w.Write(part)
	}
	add(text)
	var part []byte
	for len(entries) > 0 {
		var m protocol.StateReplicas
		for size := 0; len(entries) > 0 && size < partBytes; entries = entries[1:] {
			m.Shared = append(m.Shared, *entries[0])
			size += entries[0].Size()
		}
		part = wire.Append(part[:0], m)
		add(part)
	}
	add(nil)
	if err := w.Flush(); err != nil {
		return err
	}
	_, err = to.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	return err
}

var errDamaged = errors.New("the file is damaged")

// ReadFile reads a file.
func ReadFile(path string) (Saved, error) {
	f, err := os.Open(path)
	if err != nil {
		return Saved{}, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	return read(bufio.NewReaderSize(f, partBytes))
}

func read(from io.Reader) (s Saved, err error) {
	sum := newSum()
	r := io.TeeReader(from, sum)
	var h head
	if json.Unmarshal(readPart(r), &h) != nil {
		return s, errDamaged
	}
	if h.Format != format {
		return s, fmt.Errorf("the file has format %d, and this version of Starling reads only format %d", h.Format, format)
	}
	s.Cluster, s.At = h.Cluster, h.Saved
	for {
		part := readPart(r)
		if len(part) == 0 {
			break
		}
		m, _ := wire.Parse(part)
		replicas, ok := m.(protocol.StateReplicas)
		if !ok {
			return s, errDamaged
		}
		s.Entries = append(s.Entries, replicas.Shared...)
	}
	want, got := sum.Sum32(), make([]byte, 4)
	if _, err := io.ReadFull(from, got); err != nil || binary.BigEndian.Uint32(got) != want {
		return s, errDamaged
	}
	return s, nil
}

// readPart returns nothing if the file ends too early. Then the checksum is missing too.
func readPart(r io.Reader) []byte {
	size := make([]byte, 4)
	if _, err := io.ReadFull(r, size); err != nil {
		return nil
	}
	part := make([]byte, min(binary.BigEndian.Uint32(size), protocol.MaxFrame))
	if _, err := io.ReadFull(r, part); err != nil {
		return nil
	}
	return part
}
