package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/protocol"
)

// assemble gives the pieces to an Assembler, and returns copies of all frames before the first
// error.
func assemble(a *Assembler, pieces ...[]byte) (frames [][]byte, err error) {
	for _, p := range pieces {
		for rest := p; len(rest) > 0; {
			var frame []byte
			if frame, rest, err = a.Next(rest); err != nil {
				return frames, err
			}
			if frame != nil {
				frames = append(frames, bytes.Clone(frame))
			}
		}
	}
	return frames, nil
}

func chunks(slot int, frame []byte) (all [][]byte) {
	for len(frame) > 0 {
		var chunk []byte
		chunk, frame = AppendChunk(nil, slot, frame)
		all = append(all, chunk)
	}
	return all
}

func opened() *Assembler {
	a := &Assembler{}
	a.Open()
	return a
}

func wantBroken(t *testing.T, a *Assembler, want Reason, pieces ...[]byte) {
	t.Helper()
	_, err := assemble(a, pieces...)
	var e *Error
	if !errors.As(err, &e) || e.Why != want {
		t.Errorf("%v, want %s", err, want)
		return
	}
	if _, err = assemble(a, chunks(0, []byte("good"))[0]); !errors.As(err, &e) || e.Why != want {
		t.Errorf("the error after %v", err)
	}
}

// The chunks of both slots are mixed, and the stream is divided at any place. All frames arrive
// complete, and those of each slot in order.
func TestFramesArriveCompleteAndInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var queues [Slots][][]byte // the chunks that are left
		var want [Slots][][]byte
		for slot := range Slots {
			for i := range rapid.IntRange(0, 5).Draw(t, "frames") {
				size := rapid.OneOf(rapid.IntRange(1, 200), rapid.IntRange(ChunkMax-headLen-1, ChunkMax-headLen+1), rapid.IntRange(1, 3*ChunkMax)).Draw(t, "size")
				frame := bytes.Repeat([]byte{byte(slot<<4 | i)}, size)
				want[slot] = append(want[slot], frame)
				queues[slot] = append(queues[slot], chunks(slot, frame)...)
			}
		}
		var stream []byte
		for len(queues[0])+len(queues[1]) > 0 {
			slot := rapid.IntRange(0, 1).Draw(t, "slot")
			if len(queues[slot]) > 0 {
				stream, queues[slot] = append(stream, queues[slot][0]...), queues[slot][1:]
			}
		}
		a := opened()
		var got [Slots][][]byte
		for len(stream) > 0 {
			n := min(len(stream), rapid.OneOf(rapid.IntRange(1, 10), rapid.IntRange(1, 2*ChunkMax)).Draw(t, "piece"))
			piece := stream[:n]
			if room := a.Room(); len(room) > 0 && rapid.Bool().Draw(t, "in place") {
				n = copy(room, piece)
				piece = room[:n]
			}
			frames, err := assemble(a, piece)
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range frames {
				got[f[0]>>4] = append(got[f[0]>>4], f)
			}
			stream = stream[n:]
		}
		for slot := range Slots {
			if !slices.EqualFunc(got[slot], want[slot], bytes.Equal) {
				t.Fatalf("slot %d: %d frames, want %d, or their contents differ", slot, len(got[slot]), len(want[slot]))
			}
		}
	})
}

func TestAShortFrameOvertakesALongOne(t *testing.T) {
	long := chunks(1, bytes.Repeat([]byte{9}, 3*ChunkMax))
	short := chunks(0, []byte("ping"))[0]
	frames, err := assemble(opened(), slices.Concat([][]byte{long[0], short}, long[1:])...)
	if err != nil || len(frames) != 2 || string(frames[0]) != "ping" || len(frames[1]) != 3*ChunkMax {
		t.Error(len(frames), err)
	}
	for i, c := range long {
		if len(c) > ChunkMax {
			t.Errorf("chunk %d has %d bytes", i, len(c))
		}
	}
}

func TestBeforeTheHelloOnlySmallFramesAreAccepted(t *testing.T) {
	var a Assembler
	if frames, err := assemble(&a, chunks(0, make([]byte, HelloMax))...); err != nil || len(frames) != 1 {
		t.Error(err)
	}
	wantBroken(t, &a, Oversize, chunks(0, make([]byte, HelloMax+1))...)
	wantBroken(t, &Assembler{}, Oversize, []byte{moreBit, 0x10, 0}, make([]byte, HelloMax), []byte{0, 0, 1})
	if _, err := assemble(opened(), chunks(0, make([]byte, HelloMax+1))...); err != nil {
		t.Error(err)
	}
}

func TestNoFrameIsLongerThanTheLimit(t *testing.T) {
	if frames, err := assemble(opened(), chunks(1, make([]byte, protocol.MaxFrame))...); err != nil || len(frames) != 1 {
		t.Error(err)
	}
	wantBroken(t, opened(), Oversize, chunks(1, make([]byte, protocol.MaxFrame+1))...)
}

func TestInvalidChunkHeadersAreErrors(t *testing.T) {
	for _, head := range [][]byte{{Slots, 0, 1}, {0x40, 0, 1}, {0x7f, 0, 1}, {0, 0, 0}, {moreBit, 0, 0}, {0, 0xff, 0xfe}, []byte("GET / HTTP/1.1")} {
		t.Run(fmt.Sprintf("%x", head), func(t *testing.T) { wantBroken(t, opened(), BadChunk, head) })
	}
}

func TestAppendChunkRejectsEmptyChunksAndInvalidSlots(t *testing.T) {
	mustPanic(t, "empty", "an empty chunk", func() { AppendChunk(nil, 0, nil) })
	mustPanic(t, "slot", "an invalid slot", func() { AppendChunk(nil, Slots, []byte{1}) })
}

// held returns the size of the buffers in bytes.
func (a *Assembler) held() (n int) {
	for _, p := range a.part {
		n += cap(p.start)
		for _, b := range p.rest {
			n += cap(b)
		}
	}
	return n
}

func TestBuffersGrowWithTheDataThatArrived(t *testing.T) {
	a := opened()
	if _, err := assemble(a, []byte{moreBit, 0xff, 0xfd, 1}, nil); err != nil {
		t.Fatal(err)
	}
	if a.held() > 64 {
		t.Errorf("one byte arrived, and the buffers have %d", a.held())
	}
	if _, err := assemble(a, make([]byte, ChunkMax-headLen-1), []byte{0, 0, 1, 1}); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		if _, err := assemble(a, chunks(1, make([]byte, 10*ChunkMax))...); err != nil {
			t.Fatal(err)
		}
	}
	if a.held() > Slots*keepSpace {
		t.Errorf("no frame is incomplete, and the buffers have %d bytes", a.held())
	}
}

func TestALongFrameReturnsTheBuffersThatItBorrowed(t *testing.T) {
	a, borrowed, most := opened(), 0, 0
	a.Borrow = func() []byte { borrowed++; most = max(most, borrowed); return make([]byte, 0, ChunkMax) }
	a.Return = func(b []byte) { borrowed--; clear(b) }
	want := bytes.Repeat([]byte{7}, 10*ChunkMax)
	var got []byte
	for _, c := range chunks(1, want) {
		got, _, _ = a.Next(c)
	}
	if !bytes.Equal(got, want) || borrowed != 0 || most != 10 {
		t.Errorf("the frame has %d bytes; %d of %d buffers were not returned", len(got), borrowed, most)
	}
}

// announcing returns a frame whose second field announces a size, followed by some bytes.
func announcing(size, follow int) []byte {
	frame := binary.AppendUvarint([]byte{1, 1<<2 | kindNumber, 5, 2<<2 | kindBytes}, uint64(size))
	for i := range follow {
		frame = append(frame, byte(i%251))
	}
	return frame
}

func TestAFrameIsAllocatedWithItsFirstBytesIfTheyAreAnEighthOfIt(t *testing.T) {
	const size = ChunkMax - 1<<10
	for first, want := range map[int]int{size / 4: 1, size / 16: 0} {
		a, allocated := opened(), 0
		a.Allocate = func(n int) []byte { allocated++; return make([]byte, 0, n) }
		if _, _, err := a.Next(chunks(1, announcing(size, size))[0][:first]); err != nil || allocated != want {
			t.Errorf("after %d of %d bytes: %d allocations, want %d; error: %v", first, size, allocated, want, err)
		}
	}
}

func TestAnAnnouncedSizeIsAllocatedWhenAnEighthOfItHasArrived(t *testing.T) {
	const size = 8 * ChunkMax
	for _, c := range []struct{ announced, follow, blocks int }{
		{size, size, 1}, {size, size + 100, 1}, {size, size + 3*ChunkMax, 3}, {size, size * 3 / 4, 1}, {size, size / 16, 1},
		{ChunkMax, ChunkMax, 0}, {protocol.MaxPayload, size - 100, 8}, {math.MaxInt, size, 8},
	} {
		a, borrowed, most := opened(), 0, 0
		a.Borrow = func() []byte { borrowed++; most = max(most, borrowed); return make([]byte, 0, ChunkMax) }
		a.Return = func(b []byte) { borrowed--; clear(b) }
		want := announcing(c.announced, c.follow)
		var got []byte
		arrived := 0
		for piece := range slices.Chunk(slices.Concat(chunks(1, want)...), keepSpace) {
			got, _, _ = a.Next(piece)
			if arrived += len(piece); a.Held() > 8*arrived || a.held() > a.Held()+ChunkMax+2*keepSpace {
				t.Fatalf("%+v: %d bytes arrived, %d are held, and %d are reported", c, arrived, a.held(), a.Held())
			}
		}
		if !bytes.Equal(got, want) || borrowed != 0 || most != c.blocks {
			t.Errorf("%+v: the frame has %d bytes; %d of %d buffers were not returned", c, len(got), borrowed, most)
		}
	}
}
