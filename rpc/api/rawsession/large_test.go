package rawsession

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/internal/base/sock"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// replies returns a message with a random payload of each size.
func replies(sizes ...int) *starlingv1.SessionRequest {
	m, random := &starlingv1.SessionRequest{}, rand.NewChaCha8([32]byte{})
	for _, size := range sizes {
		data := make([]byte, size)
		_, _ = random.Read(data)
		payload := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: data}, ContentType: "a/b"}
		reply := &starlingv1.Reply{Id: 1, Outcome: &starlingv1.Reply_Payload{Payload: payload}}
		m.Frames = append(m.Frames, &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Reply{Reply: reply}})
	}
	return m
}

func TestPayloadsOfAllSizesArriveUnchanged(t *testing.T) {
	sizes := [][]int{{1}, {3000, 0, 3000}, {ownMax}, {OwnFrom + 1}, {blocks.Size}, {blocks.Size + 1, 5, 300_000, 70_000}, {7}, {900_000}, {7}}
	sizes = append(sizes, slices.Repeat([]int{OwnFrom + 1}, sock.PartsMax), []int{OwnFrom + 1, 400, 400, OwnFrom + 1, 3000, OwnFrom + 1})
	for _, immutable := range []bool{false, true} {
		app, sidecar := pair(t)
		app.Conn = sock.New(app.Conn)
		app.Immutable, app.WaitMax = immutable, time.Nanosecond // it expires, so that writes are continued
		for _, s := range sizes {
			m := replies(s...)
			if err := app.Send(m); err != nil {
				t.Fatal(err)
			}
			if !immutable {
				clear(m.GetFrames()[0].GetReply().GetPayload().GetData())
			}
		}
		got := make([]starlingv1.SessionRequest, len(sizes))
		for i := range got {
			if err := sidecar.Recv(&got[i]); err != nil {
				t.Fatal(err)
			}
		}
		for i := range got {
			if !proto.Equal(&got[i], replies(sizes[i]...)) {
				t.Errorf("immutable %v: the message with payloads of %v bytes has changed", immutable, sizes[i])
			}
		}
	}
}

// source is a connection that has some bytes to read.
type source struct {
	net.Conn
	from io.Reader
}

func (s source) Read(p []byte) (int, error) { return s.from.Read(p) }

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestALargeMessageIsAllocatedOnceAndNotForItsLengthAlone(t *testing.T) {
	const size = 8 << 20
	encoded, _ := proto.Marshal(replies(size))
	stream := append(binary.BigEndian.AppendUint32(nil, uint32(len(encoded))), encoded...)
	for arrives, most := range map[int]uint64{len(stream): size * 3 / 2, 10_000: size / 8} {
		c := New(source{from: bytes.NewReader(stream[:arrives])}, 2*size)
		var err error
		if n := allocated(func() { err = c.Recv(&starlingv1.SessionRequest{}) }); n > most || (err == nil) != (arrives == len(stream)) {
			t.Errorf("%d bytes arrived, and %d were allocated; error %v", arrives, n, err)
		}
	}
}

func TestSendLeavesALargeMessageToAGoroutineIfTheOtherSideDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		app, sidecar := New(here, messageMax), New(there, messageMax)
		app.WaitMax = time.Second
		began := time.Now()
		m := replies(500_000)
		if err := app.Send(m); err != nil || time.Since(began) != app.WaitMax {
			t.Errorf("Send returned %v after %v", err, time.Since(began))
		}
		clear(m.GetFrames()[0].GetReply().GetPayload().GetData())
		var got starlingv1.SessionRequest
		if err := sidecar.Recv(&got); err != nil || !proto.Equal(&got, replies(500_000)) {
			t.Errorf("the message has changed; error %v", err)
		}
	})
}
