package batch

import (
	"bytes"
	"slices"
	"testing"
)

func TestPackedPayloadsAreReadAgain(t *testing.T) {
	payloads := [][]byte{{}, []byte("a"), make([]byte, 127), make([]byte, 128), make([]byte, 16384), {}}
	var packed []byte
	size := 0
	for _, p := range payloads {
		packed, size = Append(packed, p), size+Size(len(p))
	}
	if err := Check(packed, uint32(len(payloads))); err != nil || len(packed) != size {
		t.Fatalf("%d bytes, want %d; error: %v", len(packed), size, err)
	}
	if got := slices.Collect(All(packed, uint32(len(payloads)))); !slices.EqualFunc(got, payloads, bytes.Equal) {
		t.Error("the payloads differ")
	}
}

func TestACountOfZeroIsOneUnpackedPayload(t *testing.T) {
	payload := []byte{0xff, 0xff}
	if got := slices.Collect(All(payload, 0)); Check(payload, 0) != nil || len(got) != 1 || !bytes.Equal(got[0], payload) {
		t.Errorf("got %q", got)
	}
}

func TestMalformedBatchesAreRejected(t *testing.T) {
	for name, c := range map[string]struct {
		packed []byte
		count  uint32
	}{
		"empty":             {nil, 1},
		"too few":           {[]byte{1, 'a'}, 2},
		"too many":          {[]byte{1, 'a', 0}, 1},
		"short payload":     {[]byte{2, 'a'}, 1},
		"incomplete length": {[]byte{0x80}, 1},
		"huge length":       {append(bytes.Repeat([]byte{0xff}, 9), 1), 1},
		"over the limit":    {make([]byte, MaxCount+1), MaxCount + 1},
	} {
		if Check(c.packed, c.count) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
