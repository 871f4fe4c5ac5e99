package wire

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestSamplesAreEqualAfterDecoding(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range slices.Concat(samples(), stateSamples(), sharedSamples(), signedSamples(), groupSamples()) {
		seen[s.name] = true
		if got := Type(s.msg); got != s.name {
			t.Errorf("%T is called %q, want %q", s.msg, got, s.name)
		}
		got, err := Parse(Append(nil, s.msg))
		if err != nil || !reflect.DeepEqual(got, s.msg) {
			t.Errorf("%s: %+v, %v; sent %+v", s.name, got, err, s.msg)
		}
	}
	for _, name := range Types() {
		if !seen[name] {
			t.Errorf("no sample of %s", name)
		}
	}
	if len(Types()) != len(seen) {
		t.Errorf("%d types, %d in the samples", len(Types()), len(seen))
	}
}

// Links encode a broadcast while applications read the same entries. Only the race detector finds a mistake here.
func TestAppendOnlyReadsTheMessage(t *testing.T) {
	for _, s := range slices.Concat(samples(), stateSamples(), sharedSamples(), signedSamples(), groupSamples()) {
		var links sync.WaitGroup
		for range 2 {
			links.Go(func() { Append(nil, s.msg) })
		}
		links.Wait()
	}
}

func TestAppendKeepsThePrefix(t *testing.T) {
	before := []byte("before")
	got := Append(bytes.Clone(before), protocol.Prune{Stream: 2})
	if !bytes.HasPrefix(got, before) {
		t.Fatalf("%q", got)
	}
	if m, err := Parse(got[len(before):]); err != nil || m != (protocol.Prune{Stream: 2}) {
		t.Fatal(m, err)
	}
}

// The generators find the fields by reflection. If a new field is missing in the codec, it
// is zero after decoding, and this test fails.
func TestMessagesAreEqualAfterDecoding(t *testing.T) {
	all := generators()
	if len(all) != len(Types()) {
		t.Fatalf("%d generators, %d types", len(all), len(Types()))
	}
	for _, gen := range all {
		rapid.Check(t, func(t *rapid.T) {
			sent := gen.Draw(t, "message")
			frame := Append(nil, sent)
			got, err := Parse(frame)
			if err != nil {
				t.Fatalf("%v\n%+v\n%x", err, sent, frame)
			}
			if !reflect.DeepEqual(got, sent) {
				t.Fatalf("sent %+v\n got %+v", sent, got)
			}
			if again := Append(nil, got); !bytes.Equal(again, frame) {
				t.Fatalf("the same message has two frames:\n%x\n%x", frame, again)
			}
		})
	}
}

func TestHellosAreEqualAfterDecoding(t *testing.T) {
	hellos := rapid.MakeCustom[protocol.Hello](shapes())
	refusals := rapid.Custom(func(t *rapid.T) Refusal {
		return Refusal{
			Why:        RefusedWhy(rapid.IntRange(1, int(RefusedOther)).Draw(t, "why")),
			VersionMin: rapid.Uint16().Draw(t, "min"), VersionMax: rapid.Uint16().Draw(t, "max"),
			Text: rapid.StringN(-1, -1, protocol.MaxValue).Draw(t, "text"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		sent := hellos.Draw(t, "hello")
		if got, err := ParseHello(AppendHello(nil, sent)); err != nil || !reflect.DeepEqual(got, sent) {
			t.Fatalf("%v\nsent %+v\n got %+v", err, sent, got)
		}
		no := refusals.Draw(t, "refusal")
		var got *Refusal
		if _, err := ParseHello(AppendRefusal(nil, no)); !errors.As(err, &got) || *got != no {
			t.Fatalf("%v, want %+v", err, no)
		}
	})
}

// A signature covers all fields of an entry. So a node must also forward those of a later version.
func TestASignedEntryKeepsTheFieldsOfLaterVersions(t *testing.T) {
	for what, c := range map[string]struct {
		size int
		want Reason
	}{"a new field": {100, 0}, "too many bytes": {protocol.MaxEntry, Oversize}} {
		frame := raw(codeSyncRecords, bytesOf(2, bytesOf(1, ident(1, me), num(5, 3), str(99, c.size)), bytesOf(5, make([]byte, protocol.ProofLen))))
		m, err := Parse(frame)
		if c.want != 0 {
			wantReason(t, frame, c.want)
		} else if err != nil || !bytes.Equal(Append(nil, m), frame) {
			t.Errorf("%s: the forwarded message differs: %v", what, err)
		}
	}
}

// A parsed message must not change when its buffer is used again.
func TestParsedMessagesShareNoMemoryWithTheFrame(t *testing.T) {
	for _, s := range slices.Concat(samples(), stateSamples(), sharedSamples(), signedSamples(), groupSamples()) {
		frame := Append(nil, s.msg)
		got, err := Parse(frame)
		if err != nil {
			t.Fatal(err)
		}
		for i := range frame {
			frame[i] = 0xff
		}
		if !reflect.DeepEqual(got, s.msg) {
			t.Errorf("%s changed with its buffer: %+v", s.name, got)
		}
	}
}

func TestTheHighestCommonVersionIsChosen(t *testing.T) {
	for _, c := range []struct {
		aMin, aMax, bMin, bMax, want uint16
		ok                           bool
	}{{1, 1, 1, 1, 1, true}, {1, 3, 2, 5, 3, true}, {2, 5, 1, 3, 3, true}, {1, 2, 3, 4, 0, false}, {3, 4, 1, 2, 0, false}} {
		got, ok := Version(protocol.Hello{VersionMin: c.aMin, VersionMax: c.aMax}, protocol.Hello{VersionMin: c.bMin, VersionMax: c.bMax})
		if ok != c.ok || ok && got != c.want {
			t.Errorf("%+v: %d, %v", c, got, ok)
		}
	}
}

// The codec accepts values up to the last one that it knows. After adding a value to a
// list, change the last value in the codec and here.
func TestTheCodecKnowsTheLastValueOfEachList(t *testing.T) {
	for name, beyond := range map[string]string{
		"RefuseWhy": (protocol.RefuseSuperseded + 1).String(), "ByeWhy": (protocol.ByeTrimmed + 1).String(),
		"LinkKind": (protocol.LinkLane + 1).String(), "Mode": (protocol.ModeDeliverHandler + 1).String(),
		"Executed": (protocol.ExecutedMaybe + 1).String(), "Stage": (protocol.StageFinished + 1).String(),
		"ReportKind": (protocol.ReportPending + 1).String(), "DialWhy": (protocol.DialNetwork + 1).String(),
		"RefusedWhy": (RefusedOther + 1).String(), "Reason": (BadSignature + 1).String(),
	} {
		if beyond != "unknown" {
			t.Errorf("%s has another value, %s", name, beyond)
		}
	}
	if got := strings.Join(Reasons(), " "); len(Reasons()) != int(BadSignature) || strings.Contains(got, "unknown ") {
		t.Errorf("reasons: %s", got)
	}
}

// generators returns one generator for each message.
func generators() []*rapid.Generator[protocol.Message] {
	return []*rapid.Generator[protocol.Message]{
		of[protocol.Join](), of[protocol.ForwardJoin](), of[protocol.Neighbor](), of[protocol.Accept](), of[protocol.Refuse](), of[protocol.Bye](),
		of[protocol.Shuffle](), of[protocol.ShuffleReply](), of[protocol.Gossip](), of[protocol.IHave](), of[protocol.Graft](),
		of[protocol.GraftMiss](), of[protocol.Prune](), of[protocol.Last](), of[protocol.Ping](), of[protocol.Pong](), of[protocol.SyncHashes](),
		of[protocol.SyncRecords](), of[protocol.Call](), of[protocol.CallAccepted](), of[protocol.CallDuplicate](), of[protocol.Echo](), of[protocol.OrphanResults](),
		of[protocol.Cancel](), of[protocol.Pull](), of[protocol.CallBody](), of[protocol.Ask](), of[protocol.Answer](), of[protocol.StatusAsk](),
		of[protocol.StatusAnswer](), of[protocol.Help](), of[protocol.Helpless](),
		of[protocol.StateDigest](), of[protocol.StatePull](), of[protocol.StateReplicas](), of[protocol.GroupUpdate](),
	}
}

func of[T protocol.Message]() *rapid.Generator[protocol.Message] {
	return rapid.Map(rapid.MakeCustom[T](shapes()), func(m T) protocol.Message { return m })
}

// shapes returns the generators of all types. They generate every valid value, up to its
// limits.
func shapes() rapid.MakeConfig {
	var (
		node = rapid.Custom(func(t *rapid.T) peer.ID {
			return peer.ID(append([]byte{rapid.Byte().Draw(t, "id") | 1}, rapid.SliceOfN(rapid.Byte(), 15, 15).Draw(t, "rest")...))
		})
		noNode  = rapid.OneOf(rapid.Just(peer.ID{}), node)
		name    = rapid.OneOf(rapid.StringN(-1, 8, -1), rapid.StringN(-1, -1, protocol.MaxName))
		value   = rapid.OneOf(rapid.StringN(-1, 8, -1), rapid.StringN(-1, -1, protocol.MaxValue))
		payload = rapid.Map(rapid.SliceOfN(rapid.Byte(), 0, 300), orNil)
		hash    = rapid.Map(name, protocol.HashName)
		hashes  = rapid.OneOf(rapid.Just[[]protocol.NameHash](nil), rapid.SliceOfN(hash, 0, 5))
		stream  = rapid.Uint8Max(protocol.Streams - 1)
		proof   = rapid.Map(rapid.SampledFrom([]int{0, protocol.ProofLen}), func(n int) protocol.Proof { return protocol.Proof(make([]byte, n)) })
	)
	config := rapid.MakeConfig{
		Types: map[reflect.Type]*rapid.Generator[any]{
			reflect.TypeFor[peer.ID]():             node.AsAny(),
			reflect.TypeFor[string]():              name.AsAny(),
			reflect.TypeFor[[]byte]():              payload.AsAny(),
			reflect.TypeFor[protocol.Proof]():      proof.AsAny(),
			reflect.TypeFor[[]uint64]():            rapid.SliceOfN(rapid.Uint64(), protocol.Buckets, protocol.Buckets).AsAny(),
			reflect.TypeFor[protocol.RefuseWhy]():  upTo(protocol.RefuseSuperseded),
			reflect.TypeFor[protocol.ByeWhy]():     upTo(protocol.ByeTrimmed),
			reflect.TypeFor[protocol.LinkKind]():   upTo(protocol.LinkLane),
			reflect.TypeFor[protocol.Mode]():       upTo(protocol.ModeDeliverHandler),
			reflect.TypeFor[protocol.Verdict]():    upTo(protocol.TimedOut),
			reflect.TypeFor[protocol.Executed]():   upTo(protocol.ExecutedMaybe),
			reflect.TypeFor[protocol.ReportKind](): upTo(protocol.ReportPending),
			reflect.TypeFor[protocol.DialWhy]():    upTo(protocol.DialNetwork),
			reflect.TypeFor[protocol.Stage]():      rapid.Map(rapid.Uint8Max(uint8(protocol.StageFinished)), func(v uint8) protocol.Stage { return protocol.Stage(v) }).AsAny(),
		},
		Fields: map[reflect.Type]map[string]*rapid.Generator[any]{
			reflect.TypeFor[protocol.Tag]():       {"Value": value.AsAny()},
			reflect.TypeFor[protocol.Entry]():     {"Signed": rapid.Just("").AsAny()},
			reflect.TypeFor[protocol.Result]():    {"Reason": value.AsAny()},
			reflect.TypeFor[protocol.CallID]():    {"Target": noNode.AsAny()},
			reflect.TypeFor[protocol.Receipt]():   {"Parent": noNode.AsAny()},
			reflect.TypeFor[protocol.Ask]():       {"Via": noNode.AsAny()},
			reflect.TypeFor[protocol.Ping]():      {"Component": noNode.AsAny()},
			reflect.TypeFor[protocol.Pong]():      {"Component": noNode.AsAny()},
			reflect.TypeFor[protocol.MsgID]():     {"Stream": stream.AsAny()},
			reflect.TypeFor[protocol.IHave]():     {"Stream": stream.AsAny()},
			reflect.TypeFor[protocol.Graft]():     {"Stream": stream.AsAny()},
			reflect.TypeFor[protocol.GraftMiss](): {"Stream": stream.AsAny()},
			reflect.TypeFor[protocol.Prune]():     {"Stream": stream.AsAny()},
			reflect.TypeFor[protocol.Hello](): {
				"Key":   rapid.Map(rapid.SampledFrom([]int{0, keyLen}), func(n int) []byte { return orNil(make([]byte, n)) }).AsAny(),
				"Proof": rapid.Map(rapid.SampledFrom([]int{0, proofLen}), func(n int) []byte { return orNil(make([]byte, n)) }).AsAny(),
			},
			reflect.TypeFor[protocol.SyncRecords]():  {"Buckets": rapid.Map(rapid.SliceOfN(rapid.Byte(), 0, protocol.Buckets), orNil).AsAny()},
			reflect.TypeFor[protocol.CastBody]():     {"Mode": rapid.Just(protocol.Mode(0)).AsAny(), "Count": rapid.Just(uint32(0)).AsAny()}, // the mode is not sent
			reflect.TypeFor[protocol.Request]():      {"Count": rapid.Just(uint32(0)).AsAny()},
			reflect.TypeFor[protocol.Selector]():     {"IDs": rapid.OneOf(rapid.Just[[]peer.ID](nil), rapid.SliceOfN(node, 0, 5)).AsAny()},
			reflect.TypeFor[protocol.StateEntry]():   {"Value": rapid.Map(payload, func(b []byte) string { return string(b) }).AsAny()},
			reflect.TypeFor[protocol.SharedCount]():  {"Writer": noNode.AsAny()},
			reflect.TypeFor[protocol.StateReplica](): {"Kept": listOf(rapid.Uint64(), 10)},
			reflect.TypeFor[protocol.Call](): {
				"Excluded": listOf(node, protocol.MaxExcluded), "ExcludedNames": hashes.AsAny(),
			},
		},
	}
	// Lists of lists come after the lists that they contain, and structures with a special generator after their fields.
	lists := func(t reflect.Type, gen *rapid.Generator[any]) { config.Types[t] = gen }
	lists(reflect.TypeFor[[]string](), listOf(name, protocol.MaxAddrs))
	lists(reflect.TypeFor[[]protocol.Tag](), listOf(rapid.MakeCustom[protocol.Tag](config), protocol.MaxMeta))
	lists(reflect.TypeFor[[]protocol.PeerInfo](), listOf(rapid.MakeCustom[protocol.PeerInfo](config), 4))
	lists(reflect.TypeFor[[]protocol.Range](), listOf(rapid.MakeCustom[protocol.Range](config), 10))
	lists(reflect.TypeFor[[]protocol.Opinion](), listOf(rapid.MakeCustom[protocol.Opinion](config), 3))
	entries := rapid.MakeCustom[protocol.Entry](config)
	lists(reflect.TypeFor[protocol.Entry](), rapid.Custom(func(t *rapid.T) protocol.Entry {
		e := entries.Draw(t, "entry")
		if p := proof.Draw(t, "proof"); p != "" {
			sign(&e, p)
		}
		return e
	}).AsAny())
	lists(reflect.TypeFor[[]protocol.Record](), listOf(rapid.MakeCustom[protocol.Record](config), 4))
	lists(reflect.TypeFor[[]protocol.NodeResult](), listOf(rapid.MakeCustom[protocol.NodeResult](config), 4))
	lists(reflect.TypeFor[[]protocol.Receipt](), listOf(rapid.MakeCustom[protocol.Receipt](config), 10))
	lists(reflect.TypeFor[[]protocol.PeerReport](), listOf(rapid.MakeCustom[protocol.PeerReport](config), 10))
	lists(reflect.TypeFor[[]protocol.StateEntry](), listOf(rapid.MakeCustom[protocol.StateEntry](config), 4))
	lists(reflect.TypeFor[[]protocol.StateVersion](), listOf(rapid.MakeCustom[protocol.StateVersion](config), 4))
	lists(reflect.TypeFor[[]protocol.StateReplica](), listOf(rapid.MakeCustom[protocol.StateReplica](config), 4))
	lists(reflect.TypeFor[[]protocol.SharedVersion](), listOf(rapid.MakeCustom[protocol.SharedVersion](config), 4))
	lists(reflect.TypeFor[[]protocol.SharedReplaced](), listOf(rapid.MakeCustom[protocol.SharedReplaced](config), 4))
	lists(reflect.TypeFor[[]protocol.SharedCount](), listOf(rapid.MakeCustom[protocol.SharedCount](config), 4))
	lists(reflect.TypeFor[[]protocol.Lane](), listOf(rapid.MakeCustom[protocol.Lane](config), 4))
	lists(reflect.TypeFor[[]protocol.SharedEntry](), listOf(rapid.MakeCustom[protocol.SharedEntry](config), 4))
	lists(reflect.TypeFor[protocol.Body](), rapid.OneOf(
		rapid.Map(rapid.MakeCustom[protocol.StateUpdate](config), func(b protocol.StateUpdate) protocol.Body { return b }),
		rapid.Map(rapid.MakeCustom[protocol.DirectoryBody](config), func(b protocol.DirectoryBody) protocol.Body { return b }),
		rapid.Just[protocol.Body](protocol.BeaconBody{}),
		rapid.Map(rapid.MakeCustom[protocol.CastBody](config), func(b protocol.CastBody) protocol.Body { return b }),
		rapid.Map(rapid.IntRange(1, batch.MaxCount), func(n int) protocol.Body { return protocol.CastBody{Payload: make([]byte, n), Count: uint32(n)} }),
	).AsAny())
	return config
}

// sign adds a proof to an entry.
func sign(e *protocol.Entry, p protocol.Proof) {
	encoded, err := AppendStatement(nil, e)
	if err != nil {
		panic(err)
	}
	e.Signed = string(p) + string(encoded)
}

func listOf[T any](each *rapid.Generator[T], limit int) *rapid.Generator[any] {
	return rapid.Map(rapid.SliceOfN(each, 0, limit), orNil).AsAny()
}

// orNil returns nil for an empty list, because both have the same encoding.
func orNil[T any](list []T) []T {
	if len(list) == 0 {
		return nil
	}
	return list
}

func upTo[T ~uint8](last T) *rapid.Generator[any] {
	return rapid.Map(rapid.Uint8Range(1, uint8(last)), func(v uint8) T { return T(v) }).AsAny()
}
