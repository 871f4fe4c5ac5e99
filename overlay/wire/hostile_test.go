package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The following functions make frames that Append refuses to encode.

func raw(c code, fields ...[]byte) []byte { return append([]byte{byte(c)}, bytes.Join(fields, nil)...) }

func num(field uint64, v uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, field<<2|kindNumber), v)
}

func ident(field uint64, of peer.ID) []byte {
	return append(binary.AppendUvarint(nil, field<<2|kindID), of[:]...)
}

// bytesOf returns a field of kind bytes.
func bytesOf(field uint64, parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	b := binary.AppendUvarint(nil, field<<2|kindBytes)
	return append(binary.AppendUvarint(b, uint64(len(body))), body...)
}

// str returns a field with a text of n bytes.
func str(field uint64, n int) []byte { return bytesOf(field, bytes.Repeat([]byte{'x'}, n)) }

func times(n int, b []byte) []byte { return bytes.Repeat(b, n) }

var (
	rawCallID = bytesOf(1, ident(1, id(0xa1)), num(3, 5)) // field 1: the call ID
	me        = id(1)
)

func peerOf(field uint64, more ...[]byte) []byte {
	return bytesOf(field, append([][]byte{ident(1, me)}, more...)...)
}

func wantReason(t *testing.T, frame []byte, want Reason) {
	t.Helper()
	m, err := Parse(frame)
	var e *Error
	if !errors.As(err, &e) || e.Why != want || m != nil {
		t.Errorf("%.60x: %v, %v; want %s", frame, m, err, want)
	}
}

func TestEachErrorHasItsReason(t *testing.T) {
	valid := raw(codeCallAccepted, rawCallID, num(2, 1))
	if _, err := Parse(valid); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what  string
		frame []byte
		want  Reason
	}{
		{"nothing", nil, Truncated},
		{"tag cut", append(slices.Clip(valid), 0x80), Truncated},
		{"number cut", valid[:len(valid)-1], Truncated},
		{"ID cut", raw(codePing, ident(4, me)[:10]), Truncated},
		{"hash cut", raw(codePing, []byte{3<<2 | kindFixed8, 1, 2, 3}), Truncated},
		{"longer than the frame", raw(codeCallAccepted, []byte{1<<2 | kindBytes, 100}), Truncated},
		{"longer than its structure", raw(codeJoin, bytesOf(1, ident(1, me), []byte{2<<2 | kindBytes, 9}), times(20, []byte{0})), Truncated},
		{"no such message", raw(7), UnknownType},
		{"a second hello", AppendHello(nil, hello), UnknownType},
		{"highest code that is not optional", raw(127), UnknownType},
		{"number of 65 bits", raw(codePing, []byte{1 << 2}, times(9, []byte{0xff}), []byte{2}), BadNumber},
		{"a number with too many bytes", raw(codePing, []byte{1 << 2, 0x81, 0}), BadNumber},
		{"256 in a byte", raw(codeCallAccepted, rawCallID, num(2, 256)), BadNumber},
		{"65536 in 16 bits", raw(codeGossip, bytesOf(1, ident(1, me)), num(2, 1<<16), bytesOf(4)), BadNumber},
		{"2^32 in 32 bits", raw(codePing, num(5, 1<<32)), BadNumber},
		{"2 as a flag", raw(codeSyncRecords, num(3, 2)), BadNumber},
		{"stream 17", raw(codePrune, num(1, protocol.Streams)), BadNumber},
		{"field zero", raw(codePrune, []byte{0, 1}), BadField},
		{"fields out of order", raw(codePing, num(5, 1), num(1, 1)), BadField},
		{"a field twice", raw(codePing, num(1, 1), num(1, 1)), BadField},
		{"the last field twice", raw(codePing, num(6, 1), num(6, 1)), BadField},
		{"a structure twice", raw(codeJoin, peerOf(1), peerOf(1)), BadField},
		{"a number as bytes", raw(codePing, bytesOf(1)), BadField},
		{"an ID as bytes", raw(codePing, bytesOf(4, me[:])), BadField},
		{"a structure as a number", raw(codeJoin, num(1, 1)), BadField},
		{"a list as numbers", raw(codeShuffleReply, num(1, 1)), BadField},
		{"a list that changes its kind", raw(codeShuffleReply, peerOf(1), num(1, 1)), BadField},
		{"two bodies", raw(codeGossip, bytesOf(1, ident(1, me)), bytesOf(4), bytesOf(5)), BadField},
		{"17 bytes of IDs", raw(codeCall, bytesOf(1, ident(1, me)), peerOf(4), bytesOf(6, make([]byte, 17))), BadCount},
		{"255 hashes", raw(codeSyncHashes, bytesOf(1, make([]byte, 255*8))), BadCount},
		{"257 hashes", raw(codeSyncHashes, bytesOf(1, make([]byte, 257*8))), BadCount},
		{"not UTF-8", raw(codeJoin, peerOf(1, bytesOf(2, []byte{0xff}))), BadString},
		{"an unknown reason", raw(codeRefuse, num(1, uint64(protocol.RefuseSuperseded)+1)), BadEnum},
		{"a reason of 9 bytes", raw(codeRefuse, num(1, math.MaxUint64)), BadEnum},
		{"a verdict that a target cannot report", raw(codeAnswer, rawCallID, ident(2, me), bytesOf(3, ident(1, me), num(3, uint64(protocol.Down)), num(4, 1))), BadEnum},
		{"a join without a node", raw(codeJoin), Missing},
		{"a joiner without ID", raw(codeJoin, bytesOf(1, str(2, 3))), Missing},
		{"no reason", raw(codeBye), Missing},
		{"no body", raw(codeGossip, bytesOf(1, ident(1, me))), Missing},
		{"an unknown body", raw(codeGossip, bytesOf(1, ident(1, me)), bytesOf(9)), Missing},
		{"no hashes", raw(codeSyncHashes), Missing},
		{"a call without a caller", raw(codeCallAccepted, bytesOf(1, num(3, 5))), Missing},
		{"a call without mode", raw(codeCall, rawCallID, peerOf(4), bytesOf(7)), Missing},
		{"a result without executed", raw(codeAnswer, rawCallID, ident(2, me), bytesOf(3, ident(1, me), num(3, 1))), Missing},
		{"an entry without ID", raw(codeSyncRecords, bytesOf(2, bytesOf(1))), Missing},
		{"a zero ID", raw(codeJoin, bytesOf(1, ident(1, peer.ID{}))), Missing},
	} {
		t.Run(c.what, func(t *testing.T) { wantReason(t, c.frame, c.want) })
	}
}

func TestAnErrorHasItsPositionAndReason(t *testing.T) {
	_, err := Parse(raw(codeJoin, peerOf(1, bytesOf(2, []byte{0xff}))))
	if err == nil || err.Error() != "parse frame join, byte 23: bad_string" {
		t.Error(err)
	}
}

func TestUnknownFieldsAreSkipped(t *testing.T) {
	later := [][]byte{num(29, 7), num(29, 8), ident(30, me), bytesOf(31, str(2, 100)), append(binary.AppendUvarint(nil, 1000<<2|kindFixed8), 1, 2, 3, 4, 5, 6, 7, 8)}
	all := bytes.Join(later, nil)
	for _, s := range samples() {
		got, err := Parse(append(Append(nil, s.msg), all...))
		if err != nil || !reflect.DeepEqual(got, s.msg) {
			t.Errorf("%s: %+v, %v", s.name, got, err)
		}
	}
	if got, err := ParseHello(append(AppendHello(nil, hello), all...)); err != nil || !reflect.DeepEqual(got, hello) {
		t.Error(got, err)
	}
	// Unknown fields are also skipped in structures.
	got, err := Parse(raw(codeShuffleReply, peerOf(1, str(2, 1), all), peerOf(1, all)))
	if err != nil || !reflect.DeepEqual(got, protocol.ShuffleReply{Peers: []protocol.PeerInfo{{ID: me, Name: "x"}, {ID: me}}}) {
		t.Error(got, err)
	}
	got, err = Parse(raw(codeCallAccepted, bytesOf(1, ident(1, me), bytesOf(2, all)), num(2, 1)))
	if err == nil {
		t.Errorf("a target of another kind was accepted: %v", got)
	}
}

func TestOptionalMessagesOfLaterVersionsAreSkipped(t *testing.T) {
	for c := firstOptional; c != 0; c++ {
		if m, err := Parse(append([]byte{byte(c)}, 0xff, 0xff)); m != nil || !errors.Is(err, ErrSkip) {
			t.Fatal(c, m, err)
		}
	}
}

func TestARefusalOfALaterVersionIsUnderstood(t *testing.T) {
	_, err := ParseHello(raw(codeRefusal, num(1, 77), bytesOf(4, []byte("a later reason"))))
	var no *Refusal
	if !errors.As(err, &no) || no.Why != RefusedOther || !strings.Contains(err.Error(), "rejected the connection: a later reason") {
		t.Error(err)
	}
}

func TestOnlyAHelloOpensAConnection(t *testing.T) {
	for want, frame := range map[Reason][]byte{
		UnknownType: Append(nil, protocol.Prune{}),
		Truncated:   nil,
		Oversize:    append(AppendHello(nil, hello), bytesOf(30, make([]byte, HelloMax))...),
		Missing:     raw(codeHello, peerOf(5)),
		BadString:   raw(codeHello, num(3, 1), peerOf(5), str(7, keyLen-1)),
		BadEnum:     raw(codeHello, num(3, uint64(protocol.LinkLane)+1), peerOf(5)),
	} {
		_, err := ParseHello(frame)
		var e *Error
		if !errors.As(err, &e) || e.Why != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	wantReason(t, raw(codeHello), UnknownType)
}

func TestTheLongestHelloFits(t *testing.T) {
	long := strings.Repeat("x", protocol.MaxName)
	h := hello
	h.Cluster, h.Lane = long, math.MaxUint64
	h.Self = protocol.PeerInfo{ID: me, Name: long, Incarnation: math.MaxUint64}
	for range protocol.MaxAddrs {
		h.Self.Addrs = append(h.Self.Addrs, long)
	}
	if n := len(AppendHello(nil, h)); n > HelloMax {
		t.Errorf("%d bytes", n)
	}
	if n := len(AppendRefusal(nil, Refusal{Why: RefusedBusy, Text: strings.Repeat("x", protocol.MaxValue)})); n > HelloMax {
		t.Errorf("%d bytes", n)
	}
}

// An announced length or count must not cause a large allocation. The test replaces each byte of
// each golden frame by a huge number.
func TestAnnouncedLengthsAllocateNothing(t *testing.T) {
	for _, g := range goldens() {
		if len(g.frame) > 1000 {
			continue // hashes: all bytes are similar
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		parsed := 0
		for i := 1; i < len(g.frame); i++ {
			for _, claim := range []uint64{1 << 24, 1 << 31, 1 << 60, math.MaxUint64} {
				frame := append(binary.AppendUvarint(bytes.Clone(g.frame[:i]), claim), g.frame[i+1:]...)
				_, _ = Parse(frame)
				_, _ = ParseHello(frame)
				parsed++
			}
		}
		runtime.ReadMemStats(&after)
		if each := (after.TotalAlloc - before.TotalAlloc) / uint64(parsed); each > 16<<10 {
			t.Errorf("%s: parsing allocates %d bytes for a frame of %d", g.name, each, len(g.frame))
		}
	}
}

// The allocated memory is proportional to the length of the frame.
func TestMemoryIsProportionalToTheFrame(t *testing.T) {
	for what, frame := range map[string][]byte{
		"results":  raw(codeEcho, rawCallID, times(protocol.MaxResults, bytesOf(5))),
		"handlers": raw(codeSyncRecords, bytesOf(2, bytesOf(1, ident(1, me), times(protocol.MaxHandlers, bytesOf(9))))),
		"records":  raw(codeSyncRecords, times(protocol.MaxRecords, bytesOf(2))),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _ = Parse(frame)
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; got > 100*uint64(len(frame)) {
			t.Errorf("%s: %d bytes for a frame of %d", what, got, len(frame))
		}
	}
}

// A short string must not keep a large frame in memory.
func TestStringsDoNotKeepTheirFrameInMemory(t *testing.T) {
	kept := make([]*protocol.Entry, 0, 100)
	frame := raw(codeSyncRecords, bytesOf(2, bytesOf(1, ident(1, me), str(2, 5), bytesOf(31, make([]byte, 1<<20)))))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range cap(kept) {
		m, err := Parse(bytes.Clone(frame))
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, m.(protocol.SyncRecords).Records[0].Entry)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if got := int64(after.HeapAlloc) - int64(before.HeapAlloc); got > 10<<20 {
		t.Errorf("%d entries keep %d bytes", len(kept), got)
	}
	runtime.KeepAlive(kept)
}

func mustPanic(t *testing.T, what string, words string, f func()) {
	t.Helper()
	defer func() {
		if got, _ := recover().(string); !strings.Contains(got, words) {
			t.Errorf("%s: panic %q, want %q", what, got, words)
		}
	}()
	f()
}

func TestInvalidMessagesAreNotEncoded(t *testing.T) {
	for _, c := range []struct {
		what string
		msg  protocol.Message
	}{
		{"field 1 is missing", protocol.Join{}},
		{"field 1 is missing", protocol.CallAccepted{}},
		{"field 1 is missing", protocol.Refuse{}},
		{"the list ends with", protocol.Refuse{Why: 200}},
		{"a body without a field", protocol.Gossip{ID: cast}},
		{"field 1 is missing", protocol.Call{ID: callID, From: bob}},
		{"field 4 is missing", protocol.Answer{ID: callID, Node: me, Result: &protocol.NodeResult{Node: me, Result: protocol.Result{Outcome: protocol.Replied}}}},
		{"the list ends with", protocol.Answer{ID: callID, Node: me, Result: &protocol.NodeResult{Node: me, Result: protocol.Result{Outcome: protocol.Unreachable}}}},
		{"255 hashes", protocol.SyncHashes{Buckets: make([]uint64, 255)}},
		{"is stream 17", protocol.Prune{Stream: 17}},
		{"no code for", (*protocol.Prune)(nil)},
	} {
		mustPanic(t, reflect.TypeOf(c.msg).String(), c.what, func() { Append(nil, c.msg) })
	}
	mustPanic(t, "hello", "must have 32", func() { AppendHello(nil, protocol.Hello{Kind: 1, Self: bob, Key: []byte{1}}) })
	mustPanic(t, "refusal", "missing", func() { AppendRefusal(nil, Refusal{}) })
}

func TestInvalidUTF8IsReplacedByQuestionMarks(t *testing.T) {
	m, err := Parse(Append(nil, protocol.Join{Self: protocol.PeerInfo{ID: me, Name: "caf\xe9", Addrs: []string{"\xff\xfe"}}}))
	if err != nil || !reflect.DeepEqual(m, protocol.Join{Self: protocol.PeerInfo{ID: me, Name: "caf?", Addrs: []string{"?"}}}) {
		t.Error(m, err)
	}
}

func TestASelectorOfNoNodeDiffersFromOneOfAllNodes(t *testing.T) {
	for _, s := range []protocol.Selector{{}, {IDs: []peer.ID{}}, {NotSelf: true}, {Draining: true}} {
		sent := protocol.Call{ID: callID, From: bob, Select: s, Request: protocol.Request{Mode: protocol.ModeCast}}
		if got, err := Parse(Append(nil, sent)); err != nil || !reflect.DeepEqual(got, sent) {
			t.Errorf("%+v: %+v, %v", s, got, err)
		}
	}
}

func TestNegativeDurationsAreEncoded(t *testing.T) {
	for _, d := range []time.Duration{0, 1, -1, math.MaxInt64, math.MinInt64, -time.Hour} {
		if m, err := Parse(Append(nil, protocol.Ping{Sent: d})); err != nil || m != (protocol.Ping{Sent: d}) {
			t.Error(d, m, err)
		}
	}
}

func TestAMalformedBatchIsRejected(t *testing.T) {
	for _, b := range []protocol.CastBody{{Count: 1}, {Payload: []byte("\x01a"), Count: 2}, {Payload: []byte("\x01ab"), Count: 1}, {Payload: make([]byte, 5000), Count: 5000}} {
		var e *Error
		if _, err := Parse(Append(nil, protocol.Gossip{ID: cast, Body: b})); !errors.As(err, &e) || e.Why != BadCount {
			t.Errorf("%d messages in %d bytes: the error is %v", b.Count, len(b.Payload), err)
		}
	}
}
