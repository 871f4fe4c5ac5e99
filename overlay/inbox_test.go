package overlay

import (
	"testing"
	"testing/synctest"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestOnlyReadersWaitWhileTheInboxIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInbox(1000)
		frame := []protocol.Input{protocol.Received{Link: 1}}
		b.PostFrames(1, frame, 2000)
		passed := 0
		go func() {
			b.PostFrames(2, frame, 10)
			passed++
			b.PostFrames(2, frame, 2000)
			b.PostFrames(2, frame, 10) // turned away at the end
			passed++
		}()
		synctest.Wait()
		if passed != 0 {
			t.Fatal("a reader passed a full inbox")
		}
		b.Post(protocol.LinkDown{Link: 2})
		if got, _ := b.Take(nil); len(got) != 2 {
			t.Errorf("took %d inputs", len(got))
		}
		synctest.Wait()
		if passed != 1 {
			t.Error("the reader was not let go")
		}
		b.Close()
		synctest.Wait()
		if passed != 2 || b.Post(protocol.Leave{}) {
			t.Error("a closed inbox takes things, or holds readers")
		}
	})
}

// TestTheInboxHasOneCostlyMessageOfALink sends messages that are short, but need much time in the event loop.
func TestTheInboxHasOneCostlyMessageOfALink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInbox(1000 * LinkShare * frameCost)
		pull := []protocol.Input{protocol.Received{Link: 1, Msg: protocol.StatePull{}}}
		passed := 0
		go func() {
			for ; passed < 2; passed++ {
				b.PostFrames(1, pull, 0)
			}
		}()
		synctest.Wait()
		b.PostFrames(2, pull, 0)
		if got, _ := b.Take(nil); len(got) != 2 {
			t.Errorf("took %d messages of two links, want 2", len(got))
		}
		synctest.Wait()
		if passed != 2 {
			t.Error("the link still waits after the inbox was emptied")
		}
	})
}

func TestOneLinkCannotFillTheInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newInbox(2 * LinkShare * frameCost)
		frame := []protocol.Input{protocol.Received{Link: 1}}
		passed := 0
		go func() {
			for ; passed < 3; passed++ {
				b.PostFrames(1, frame, 0)
			}
		}()
		synctest.Wait()
		b.PostFrames(2, frame, 0)
		if passed != 2 {
			t.Errorf("%d messages of one link are in the inbox, want 2", passed)
		}
		b.Take(nil)
		synctest.Wait()
		if passed != 3 {
			t.Error("the link still waits after the inbox was emptied")
		}
	})
}

func TestALinkHasRoomForMoreLargeBroadcastsThanItsPart(t *testing.T) {
	request := protocol.Request{Payload: make([]byte, largePayload)}
	for want, msg := range map[int]protocol.Message{
		2: protocol.CallBody{Payload: request.Payload},
		8: protocol.Gossip{Body: protocol.CastBody(request)},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newInbox(2 * LinkShare * largePayload)
			defer b.Close()
			go func() {
				for range 20 {
					b.PostFrames(1, []protocol.Input{protocol.Received{Link: 1, Msg: msg}}, largePayload)
				}
			}()
			synctest.Wait()
			if got, _ := b.Take(nil); len(got) != want {
				t.Errorf("%d of %T are in the inbox, want %d", len(got), msg, want)
			}
		})
	}
}
