package client

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/batch"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func addressWith(key, value string) *address {
	return &address{topic: "t", metadata: string(batch.PackPairs(map[string]string{key: value}))}
}

// waitingPacket returns the packet of a goroutine that publishes an empty message.
func waitingPacket(to *address, limit int) *packet {
	start := &starlingv1.StartCall{What: &starlingv1.StartCall_Abcast{Abcast: &starlingv1.AbcastRequest{Topic: "t"}}}
	return &packet{to: *to, start: start, mixes: true, count: 1, room: limit - 1, senders: []*[]byte{new([]byte)}}
}

// add returns the sender of a further message, or nil if the packet does not take it.
func (p *packet) add(to *address, data []byte) *[]byte {
	bytes := p.growth(to, false, data)
	if bytes == 0 {
		return nil
	}
	p.senders = append(p.senders, &data)
	p.grow(to, bytes, 0)
	return &data
}

func TestABatchWithDifferentMetadataStaysWithinItsLimit(t *testing.T) {
	const limit = 24 << 10
	for _, same := range []int{0, 1, 50} {
		for _, size := range []int{0, 100, 127, 300} {
			to := addressWith("k", strings.Repeat("v", 120))
			p := waitingPacket(to, limit)
			for p.add(to, make([]byte, size)) != nil {
				if p.count > same {
					to = addressWith("k", fmt.Sprint(p.count))
				}
			}
			start := p.request()
			if got := len(start.GetAbcast().GetPayload().GetData()); got > limit || !start.GetOwnMetadata() {
				t.Errorf("%d equal messages of %d bytes: the batch has %d bytes and %d messages", same, size, got, p.count)
			}
		}
	}
}

func TestWrongMetadataDoesNotSpoilABatch(t *testing.T) {
	p := waitingPacket(addressWith("k", "1"), 1<<10)
	if p.add(addressWith("starling.k", "2"), nil) != nil || p.add(addressWith("k", "\xff"), nil) != nil {
		t.Error("a message that the sidecar refuses has joined the batch")
	}
}

func TestAWithdrawnMessageTakesItsMetadataAlong(t *testing.T) {
	p := waitingPacket(addressWith("k", "1"), 1<<10)
	second := p.add(addressWith("k", "2"), []byte("b"))
	p.add(addressWith("k", "3"), []byte("c"))
	p.removeSender(second)
	start, got := p.request(), ""
	for message := range batch.All(start.GetAbcast().GetPayload().GetData(), start.GetCount()) {
		metadata, data := batch.CutPairs(message)
		got += fmt.Sprint(metadata, string(data))
	}
	if want := "map[k:1]map[k:3]c"; got != want {
		t.Errorf("the batch has %q, want %q", got, want)
	}
}

func TestAnAbcastSharesNoBatchWithThoseForOtherWorkers(t *testing.T) {
	var addresses [3]address
	for i, options := range [][]CallOption{nil, {OneApplication()}, {AllApplications()}} {
		collect(t.Context(), callTimeout, callTimeoutMax, options).address(&message{method: "m"}, &addresses[i])
	}
	for i := range addresses {
		for k := range addresses {
			if joins := waitingPacket(&addresses[i], 100).add(&addresses[k], nil) != nil; joins != (i == k) {
				t.Errorf("option %d joins the batch of option %d: %v, want that only for the same one", k, i, joins)
			}
		}
	}
}
