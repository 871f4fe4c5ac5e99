package link

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/overlay/wire"
)

func TestManyControlFramesKeepTheirOrderInBuffersThatDoNotGrow(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	q := queue{max: [classes]int{control: 64 << 20}}
	var want, got []byte
	for i := range 400 {
		frame := bytes.Repeat([]byte{byte(i)}, 1+rng.IntN(bulkFrom-1)>>rng.IntN(8))
		q.push(control, flowKey{}, frame)
		want, _ = wire.AppendChunk(want, controlSlot, frame)
		if i%40 > 20 {
			got = q.take(got, len(got)+1+rng.IntN(maxWrite))
			other := blocks.Get() // another connection uses a block that the queue has returned
			clear(other[:blocks.Size])
			blocks.Put(other)
		}
		if q.size() != len(want)-len(got) || cap(q.control) > blocks.Size {
			t.Fatalf("%d bytes wait, and %d are reported; the buffer has %d", len(want)-len(got), q.size(), cap(q.control))
		}
	}
	if got = q.take(got, len(want)+maxWrite); !bytes.Equal(got, want) {
		t.Error("the bytes have changed")
	}
	if kept := cap(q.control) + cap(q.spare) + cap(q.cut); kept > 3*keepBuffer || len(q.full) > 0 {
		t.Errorf("the empty queue keeps %d bytes and %d full buffers", kept, len(q.full))
	}
}
