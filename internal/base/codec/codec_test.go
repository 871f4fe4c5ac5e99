package codec_test

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/starlingmesh/starling/internal/base/codec"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// fill sets random fields of a message. Maps get one entry, because the order of the entries is not defined.
func fill(r *rand.Rand, m protoreflect.Message, depth int) {
	if v, ok := m.Interface().(*structpb.Value); ok {
		v.Kind = &structpb.Value_StringValue{StringValue: "json"}
		return
	}
	value := func(f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
		switch f.Kind() {
		case protoreflect.StringKind:
			return protoreflect.ValueOfString(strings.Repeat("ä", r.IntN(2)*r.IntN(200)))
		case protoreflect.BytesKind:
			return protoreflect.ValueOfBytes(make([]byte, r.IntN(200)))
		case protoreflect.Uint32Kind:
			return protoreflect.ValueOfUint32(r.Uint32() >> r.IntN(33))
		case protoreflect.Uint64Kind:
			return protoreflect.ValueOfUint64(r.Uint64() >> r.IntN(65))
		case protoreflect.Int32Kind:
			return protoreflect.ValueOfInt32(r.Int32() - r.Int32())
		case protoreflect.Int64Kind:
			return protoreflect.ValueOfInt64(r.Int64() - r.Int64())
		case protoreflect.BoolKind:
			return protoreflect.ValueOfBool(r.IntN(2) == 0)
		case protoreflect.DoubleKind:
			return protoreflect.ValueOfFloat64(r.Float64())
		default:
			fill(r, empty.Message(), depth+1)
			return empty
		}
	}
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		switch {
		case depth > 0 && r.IntN(depth) > 1: // not set
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("key").MapKey(), value(f.MapValue(), protoreflect.Value{}))
		case f.IsList():
			for range 1 + r.IntN(3) {
				list := m.Mutable(f).List()
				list.Append(value(f, list.NewElement()))
			}
		case f.ContainingOneof() != nil && r.IntN(f.ContainingOneof().Fields().Len()) > 0 && m.WhichOneof(f.ContainingOneof()) != nil:
		default:
			m.Set(f, value(f, m.NewField(f)))
		}
	}
}

// sessions calls check with random messages of sessions.
func sessions(check func(r *rand.Rand, m proto.Message, encoded []byte)) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		for _, m := range []proto.Message{&starlingv1.SessionRequest{}, &starlingv1.SessionResponse{}} {
			fill(r, m.ProtoReflect(), 0)
			encoded, err := proto.Marshal(m)
			if err != nil {
				panic(err)
			}
			check(r, m, encoded)
		}
	}
}

func TestTheEncodingIsThatOfProto(t *testing.T) {
	sessions(func(_ *rand.Rand, m proto.Message, want []byte) {
		got, err := codec.MarshalAppend([]byte("before"), m)
		if err != nil || !bytes.Equal(got[len("before"):], want) {
			t.Fatalf("%v\nwas encoded as %x (%v)\nwant            %x; run make generate", m, got[len("before"):], err, want)
		}
		if n := codec.Size(m); n != len(want) {
			t.Fatalf("the size is %d, want %d", n, len(want))
		}
	})
}

// Some of the bytes are changed, so that there are unknown fields, fields with another type, invalid text and wrong lengths.
func TestTheDecodedMessageIsThatOfProto(t *testing.T) {
	valid := 0
	sessions(func(r *rand.Rand, m proto.Message, encoded []byte) {
		for range r.IntN(4) {
			encoded[r.IntN(len(encoded))] ^= 1 << r.IntN(8)
		}
		got, want := m.ProtoReflect().New().Interface(), m.ProtoReflect().New().Interface()
		gotErr, wantErr := codec.Unmarshal(encoded, got), proto.Unmarshal(encoded, want)
		if (gotErr == nil) != (wantErr == nil) || gotErr == nil && !proto.Equal(got, want) {
			t.Fatalf("%x\nwas decoded as %v (%v)\nwant           %v (%v)", encoded, got, gotErr, want, wantErr)
		}
		if gotErr == nil {
			valid++
		}
	})
	if valid < 100 {
		t.Errorf("only %d messages were valid", valid)
	}
}

func TestInvalidTextIsRejected(t *testing.T) {
	if _, err := codec.MarshalAppend(nil, &starlingv1.Cancel{Reason: "\xff"}); err == nil {
		t.Error("it was encoded")
	}
	if err := codec.Unmarshal([]byte("\x12\x01\xff"), &starlingv1.Cancel{}); err == nil {
		t.Error("it was decoded")
	}
}

func TestAMessageWithoutGeneratedCodeIsLeftToProto(t *testing.T) {
	m := structpb.NewStringValue("x")
	b, err := codec.MarshalAppend(nil, m)
	got := &structpb.Value{}
	if err != nil || codec.Unmarshal(b, got) != nil || !proto.Equal(got, m) || codec.Size(m) != len(b) {
		t.Errorf("%v became %v, %v", m, got, err)
	}
}

func answer() *starlingv1.SessionResponse {
	r := &starlingv1.MulticallResponse{Snapshot: &starlingv1.Snapshot{Size: 10, Coverage: 1}, Summary: &starlingv1.Summary{Asked: 10}}
	for range 10 {
		r.Verdicts = append(r.Verdicts, &starlingv1.NodeVerdict{
			NodeId: "0123456789abcdef0123456789abcdef", Name: "node", Verdict: "replied", Executed: "yes", Stage: "finished", ElapsedSeconds: 0.001,
			Attempts: 1, Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, 32)}},
		})
	}
	done := &starlingv1.CallDone{Id: 1, Result: &starlingv1.CallDone_Multicall{Multicall: r}}
	return &starlingv1.SessionResponse{Frames: []*starlingv1.ServerFrame{{Frame: &starlingv1.ServerFrame_Done{Done: done}}}}
}

func BenchmarkMarshal(b *testing.B) {
	m := answer()
	var buf []byte
	for name, marshal := range map[string]func([]byte, proto.Message) ([]byte, error){"codec": codec.MarshalAppend, "proto": proto.MarshalOptions{}.MarshalAppend} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				buf, _ = marshal(buf[:0], m)
			}
		})
	}
}

func BenchmarkUnmarshal(b *testing.B) {
	encoded, _ := proto.Marshal(answer())
	for name, unmarshal := range map[string]func([]byte, proto.Message) error{"codec": codec.Unmarshal, "proto": proto.Unmarshal} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_ = unmarshal(encoded, &starlingv1.SessionResponse{})
			}
		})
	}
}
