package wire

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func x(n int) string { return strings.Repeat("x", n) }

// many returns a list with n times v.
func many[T any](n int, v T) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = v
	}
	return list
}

func withCall(change func(*protocol.Call)) protocol.Message {
	c := protocol.Call{ID: callID, From: protocol.PeerInfo{ID: me}, Request: protocol.Request{Mode: protocol.ModeCall}}
	change(&c)
	return c
}

func rawCall(selector, excluded, more []byte) []byte {
	return raw(codeCall, rawCallID, peerOf(4), selector, excluded, bytesOf(7, num(1, 1), more))
}

func withEntry(change func(*protocol.Entry)) protocol.Message {
	e := protocol.Entry{ID: me}
	change(&e)
	return protocol.SyncRecords{Records: []protocol.Record{{Entry: &e}}}
}

func rawEntry(more []byte) []byte {
	return raw(codeSyncRecords, bytesOf(2, bytesOf(1, ident(1, me), more)))
}

func withResult(change func(*protocol.Result)) protocol.Message {
	r := protocol.NodeResult{Node: me, Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes}}
	change(&r.Result)
	return protocol.Answer{ID: callID, Node: me, Result: &r}
}

func rawResult(more []byte) []byte {
	return raw(codeAnswer, rawCallID, ident(2, me), bytesOf(3, ident(1, me), num(3, 1), num(4, 1), more))
}

// Each limit is tested with a message at the limit and one above it. The first one equals
// a frame made by hand. The second one is neither encoded nor decoded.
func TestEveryLimitIsChecked(t *testing.T) {
	var (
		peerMe   = protocol.PeerInfo{ID: me}
		someTag  = bytesOf(5, str(1, 1))
		opinion  = protocol.Opinion{Accused: me, Author: me}
		rawOne   = bytesOf(1, ident(1, me)) // field 1: anything with only an ID
		rawTwice = bytesOf(3, ident(1, me), ident(4, me))
		oneRes   = protocol.NodeResult{Node: me, Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes}}
		witness  = protocol.PeerReport{Witness: me, Node: me, Kind: protocol.ReportReset}
	)
	for _, c := range []struct {
		what  string
		limit int
		want  Reason
		msg   func(n int) protocol.Message
		frame func(n int) []byte
	}{
		{"a peer's name", protocol.MaxName, BadString,
			func(n int) protocol.Message { return protocol.Join{Self: protocol.PeerInfo{ID: me, Name: x(n)}} },
			func(n int) []byte { return raw(codeJoin, peerOf(1, str(2, n))) }},
		{"an address", protocol.MaxName, BadString,
			func(n int) protocol.Message {
				return protocol.Join{Self: protocol.PeerInfo{ID: me, Addrs: []string{x(n)}}}
			},
			func(n int) []byte { return raw(codeJoin, peerOf(1, str(3, n))) }},
		{"a peer's addresses", protocol.MaxAddrs, BadCount,
			func(n int) protocol.Message {
				return protocol.Join{Self: protocol.PeerInfo{ID: me, Addrs: many(n, "x")}}
			},
			func(n int) []byte { return raw(codeJoin, peerOf(1, times(n, str(3, 1)))) }},
		{"peers in Refuse", protocol.MaxPeers, BadCount,
			func(n int) protocol.Message { return protocol.Refuse{Why: 1, Peers: many(n, peerMe)} },
			func(n int) []byte { return raw(codeRefuse, num(1, 1), times(n, peerOf(2))) }},
		{"peers in Bye", protocol.MaxPeers, BadCount,
			func(n int) protocol.Message { return protocol.Bye{Why: 1, Peers: many(n, peerMe)} },
			func(n int) []byte { return raw(codeBye, num(1, 1), times(n, peerOf(2))) }},
		{"peers in Shuffle", protocol.MaxPeers, BadCount,
			func(n int) protocol.Message { return protocol.Shuffle{Origin: peerMe, Peers: many(n, peerMe)} },
			func(n int) []byte { return raw(codeShuffle, peerOf(1), times(n, peerOf(3))) }},
		{"peers in ShuffleReply", protocol.MaxPeers, BadCount,
			func(n int) protocol.Message { return protocol.ShuffleReply{Peers: many(n, peerMe)} },
			func(n int) []byte { return raw(codeShuffleReply, times(n, peerOf(1))) }},
		{"a stream", protocol.Streams - 1, BadNumber,
			func(n int) protocol.Message { return protocol.Last{ID: protocol.MsgID{Origin: me, Stream: uint8(n)}} },
			func(n int) []byte { return raw(codeLast, bytesOf(1, ident(1, me), num(2, uint64(n)))) }},
		{"ranges", protocol.MaxRanges, BadCount,
			func(n int) protocol.Message {
				return protocol.Graft{Stream: 1, Ranges: many(n, protocol.Range{Origin: me})}
			},
			func(n int) []byte { return raw(codeGraft, num(1, 1), times(n, bytesOf(2, ident(1, me)))) }},
		{"a topic", protocol.MaxName, BadString,
			func(n int) protocol.Message {
				return protocol.Gossip{ID: protocol.MsgID{Origin: me}, Body: protocol.CastBody{Method: x(n)}}
			},
			func(n int) []byte { return raw(codeGossip, rawOne, bytesOf(5, str(1, n))) }},
		{"a broadcast's content type", protocol.MaxName, BadString,
			func(n int) protocol.Message {
				return protocol.Gossip{ID: protocol.MsgID{Origin: me}, Body: protocol.CastBody{ContentType: x(n)}}
			},
			func(n int) []byte { return raw(codeGossip, rawOne, bytesOf(5, str(2, n))) }},
		{"a broadcast's meta", protocol.MaxMeta, BadCount,
			func(n int) protocol.Message {
				return protocol.Gossip{ID: protocol.MsgID{Origin: me}, Body: protocol.CastBody{Meta: many(n, protocol.Tag{Key: "x"})}}
			},
			func(n int) []byte { return raw(codeGossip, rawOne, bytesOf(5, times(n, bytesOf(4, str(1, 1))))) }},
		{"records in a broadcast", protocol.MaxRecords, BadCount,
			func(n int) protocol.Message {
				return protocol.Gossip{ID: protocol.MsgID{Origin: me}, Body: protocol.DirectoryBody{Records: many(n, protocol.Record{Down: 1})}}
			},
			func(n int) []byte { return raw(codeGossip, rawOne, bytesOf(3, times(n, bytesOf(1, num(2, 1))))) }},
		{"records in SyncRecords", protocol.MaxRecords, BadCount,
			func(n int) protocol.Message { return protocol.SyncRecords{Records: many(n, protocol.Record{Down: 1})} },
			func(n int) []byte { return raw(codeSyncRecords, times(n, bytesOf(2, num(2, 1)))) }},
		{"buckets in SyncRecords", protocol.Buckets, BadCount,
			func(n int) protocol.Message { return protocol.SyncRecords{Buckets: make([]byte, n)} },
			func(n int) []byte { return raw(codeSyncRecords, bytesOf(1, make([]byte, n))) }},
		{"opinions", protocol.MaxOpinions, BadCount,
			func(n int) protocol.Message {
				return protocol.SyncRecords{Records: []protocol.Record{{Opinions: many(n, opinion)}}}
			},
			func(n int) []byte { return raw(codeSyncRecords, bytesOf(2, times(n, rawTwice))) }},
		{"a tombstone's name", protocol.MaxName, BadString,
			func(n int) protocol.Message {
				return protocol.SyncRecords{Records: []protocol.Record{{Tombstone: &protocol.Tombstone{ID: me, Name: x(n)}}}}
			},
			func(n int) []byte { return raw(codeSyncRecords, bytesOf(2, bytesOf(4, ident(1, me), str(2, n)))) }},
		{"an entry's name", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Name = x(n) }) },
			func(n int) []byte { return rawEntry(str(2, n)) }},
		{"an entry's addresses", protocol.MaxAddrs, BadCount,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Addrs = many(n, "x") }) },
			func(n int) []byte { return rawEntry(times(n, str(6, 1))) }},
		{"an entry's address", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Addrs = many(1, x(n)) }) },
			func(n int) []byte { return rawEntry(str(6, n)) }},
		{"an entry's zone", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Zone = x(n) }) },
			func(n int) []byte { return rawEntry(str(7, n)) }},
		{"an entry's tags", protocol.MaxTags, BadCount,
			func(n int) protocol.Message {
				return withEntry(func(e *protocol.Entry) { e.Tags = many(n, protocol.Tag{Key: "x"}) })
			},
			func(n int) []byte { return rawEntry(times(n, bytesOf(8, str(1, 1)))) }},
		{"a tag's key", protocol.MaxName, BadString,
			func(n int) protocol.Message {
				return withEntry(func(e *protocol.Entry) { e.Tags = []protocol.Tag{{Key: x(n)}} })
			},
			func(n int) []byte { return rawEntry(bytesOf(8, str(1, n))) }},
		{"a tag's value", protocol.MaxValue, BadString,
			func(n int) protocol.Message {
				return withEntry(func(e *protocol.Entry) { e.Tags = []protocol.Tag{{Value: x(n)}} })
			},
			func(n int) []byte { return rawEntry(bytesOf(8, str(2, n))) }},
		{"an entry's handlers", protocol.MaxHandlers, BadCount,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Handlers = many(n, "x") }) },
			func(n int) []byte { return rawEntry(times(n, str(9, 1))) }},
		{"an entry's handler", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Handlers = many(1, x(n)) }) },
			func(n int) []byte { return rawEntry(str(9, n)) }},
		{"an entry's groups", protocol.MaxGroups, BadCount,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Groups = many(n, "x") }) },
			func(n int) []byte { return rawEntry(times(n, str(10, 1))) }},
		{"an entry's group", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withEntry(func(e *protocol.Entry) { e.Groups = many(1, x(n)) }) },
			func(n int) []byte { return rawEntry(str(10, n)) }},
		{"selected IDs", protocol.MaxSelectIDs, BadCount,
			func(n int) protocol.Message {
				return withCall(func(c *protocol.Call) { c.Select.IDs = make([]peer.ID, n) })
			},
			func(n int) []byte { return rawCall(bytesOf(5, bytesOf(1, make([]byte, 16*n))), nil, nil) }},
		{"a selected zone", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withCall(func(c *protocol.Call) { c.Select.Zone = x(n) }) },
			func(n int) []byte { return rawCall(bytesOf(5, str(2, n)), nil, nil) }},
		{"a selected group", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withCall(func(c *protocol.Call) { c.Select.Group = x(n) }) },
			func(n int) []byte { return rawCall(bytesOf(5, str(3, n)), nil, nil) }},
		{"a selected handler", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withCall(func(c *protocol.Call) { c.Select.Handler = x(n) }) },
			func(n int) []byte { return rawCall(bytesOf(5, str(4, n)), nil, nil) }},
		{"selected tags", protocol.MaxTags, BadCount,
			func(n int) protocol.Message {
				return withCall(func(c *protocol.Call) { c.Select.Tags = many(n, protocol.Tag{Key: "x"}) })
			},
			func(n int) []byte { return rawCall(bytesOf(5, times(n, someTag)), nil, nil) }},
		{"excluded", protocol.MaxExcluded, BadCount,
			func(n int) protocol.Message {
				return withCall(func(c *protocol.Call) { c.Excluded = make([]peer.ID, n) })
			},
			func(n int) []byte { return rawCall(nil, bytesOf(6, make([]byte, 16*n)), nil) }},
		{"excluded names", protocol.MaxExcluded, BadCount,
			func(n int) protocol.Message {
				return withCall(func(c *protocol.Call) { c.ExcludedNames = make([]protocol.NameHash, n) })
			},
			func(n int) []byte {
				return raw(codeCall, rawCallID, peerOf(4), bytesOf(7, num(1, 1)), bytesOf(12, make([]byte, 16*n)))
			}},
		{"a method", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withCall(func(c *protocol.Call) { c.Request.Method = x(n) }) },
			func(n int) []byte { return rawCall(nil, nil, str(2, n)) }},
		{"a content type", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withCall(func(c *protocol.Call) { c.Request.ContentType = x(n) }) },
			func(n int) []byte { return rawCall(nil, nil, str(3, n)) }},
		{"meta", protocol.MaxMeta, BadCount,
			func(n int) protocol.Message {
				return withCall(func(c *protocol.Call) { c.Request.Meta = many(n, protocol.Tag{Key: "x"}) })
			},
			func(n int) []byte { return rawCall(nil, nil, times(n, someTag)) }},
		{"a reason", protocol.MaxValue, BadString,
			func(n int) protocol.Message { return withResult(func(r *protocol.Result) { r.Reason = x(n) }) },
			func(n int) []byte { return rawResult(str(6, n)) }},
		{"an error code", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withResult(func(r *protocol.Result) { r.Code = x(n) }) },
			func(n int) []byte { return rawResult(str(7, n)) }},
		{"a result's content type", protocol.MaxName, BadString,
			func(n int) protocol.Message { return withResult(func(r *protocol.Result) { r.ContentType = x(n) }) },
			func(n int) []byte { return rawResult(str(8, n)) }},
		{"results", protocol.MaxResults, BadCount,
			func(n int) protocol.Message { return protocol.Echo{ID: callID, Results: many(n, oneRes)} },
			func(n int) []byte {
				return raw(codeEcho, rawCallID, times(n, bytesOf(5, ident(1, me), num(3, 1), num(4, 1))))
			}},
		{"receipts", protocol.MaxResults, BadCount,
			func(n int) protocol.Message {
				return protocol.Echo{ID: callID, Receipts: many(n, protocol.Receipt{Node: me})}
			},
			func(n int) []byte { return raw(codeEcho, rawCallID, times(n, bytesOf(6, ident(1, me)))) }},
		{"testimony", protocol.MaxResults, BadCount,
			func(n int) protocol.Message { return protocol.Echo{ID: callID, PeerReports: many(n, witness)} },
			func(n int) []byte {
				return raw(codeEcho, rawCallID, times(n, bytesOf(7, ident(1, me), ident(2, me), num(3, 1))))
			}},
	} {
		t.Run(c.what, func(t *testing.T) {
			at := c.msg(c.limit)
			if got := Append(nil, at); !bytes.Equal(got, c.frame(c.limit)) {
				t.Fatalf("the hand-made frame is another:\n%.80x\n%.80x", got, c.frame(c.limit))
			}
			if got, err := Parse(c.frame(c.limit)); err != nil || !reflect.DeepEqual(got, at) {
				t.Errorf("at the bound: %v", err)
			}
			wantReason(t, c.frame(c.limit+1), c.want)
			mustPanic(t, c.what, "wire: append", func() { Append(nil, c.msg(c.limit+1)) })
		})
	}
}

func TestHellosAreCappedToo(t *testing.T) {
	rawHello := func(n int) []byte { return raw(codeHello, num(3, 1), str(4, n), peerOf(5)) }
	if _, err := ParseHello(rawHello(protocol.MaxName)); err != nil {
		t.Error(err)
	}
	if _, err := ParseHello(rawHello(protocol.MaxName + 1)); err == nil {
		t.Error("a cluster of 256 bytes was taken")
	}
	rawRefusal := func(n int) []byte { return raw(codeRefusal, num(1, 1), str(4, n)) }
	if _, err := ParseHello(rawRefusal(protocol.MaxValue)); err == nil || strings.Contains(err.Error(), "bad_string") {
		t.Error(err)
	}
	if _, err := ParseHello(rawRefusal(protocol.MaxValue + 1)); err == nil || !strings.Contains(err.Error(), "bad_string") {
		t.Error(err)
	}
}

func TestTheLongestFrameIsAccepted(t *testing.T) {
	frame := raw(codePrune, bytesOf(3, make([]byte, protocol.MaxFrame-6))) // an unknown field
	if len(frame) != protocol.MaxFrame {
		t.Fatal(len(frame))
	}
	if _, err := Parse(frame); err != nil {
		t.Error(err)
	}
	wantReason(t, append(frame, num(4, 1)...), Oversize)
	tooLong := protocol.CallBody{ID: callID, Payload: make([]byte, protocol.MaxFrame)}
	mustPanic(t, "a frame too long", "at most 8388608", func() { Append(nil, tooLong) })
	if got, _, err := AppendSplit([]byte("before"), tooLong); err == nil || string(got) != "before" {
		t.Errorf("a frame too long: %v, %d bytes", err, len(got))
	}
}

func TestPayloadsAboveTheLimitAreRejected(t *testing.T) {
	payload := make([]byte, protocol.MaxPayload+1)
	for name, msg := range map[string]func([]byte) protocol.Message{
		"a call":      func(p []byte) protocol.Message { return withCall(func(c *protocol.Call) { c.Request.Payload = p }) },
		"a call body": func(p []byte) protocol.Message { return protocol.CallBody{ID: callID, Payload: p} },
		"a result":    func(p []byte) protocol.Message { return withResult(func(r *protocol.Result) { r.Payload = p }) },
		"a broadcast": func(p []byte) protocol.Message {
			return protocol.Gossip{ID: protocol.MsgID{Origin: me}, Body: protocol.CastBody{Payload: p}}
		},
	} {
		if _, err := Parse(Append(nil, msg(payload[1:]))); err != nil {
			t.Errorf("%s with the largest payload: %v", name, err)
		}
		t.Run(name, func(t *testing.T) { wantReason(t, Append(nil, msg(payload)), Oversize) })
	}
}

// rawBody returns the frame of a CallBody of any length.
