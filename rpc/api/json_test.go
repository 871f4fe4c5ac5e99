package api

import (
	"bytes"
	"encoding/json"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/internal/testing/race"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// tree is any JSON value, as encoding/json reads it.
func tree(depth int) *rapid.Generator[any] {
	scalars := []*rapid.Generator[any]{
		rapid.Just[any](nil), rapid.Bool().AsAny(), rapid.Float64Range(-1e15, 1e15).AsAny(), rapid.String().AsAny(),
		rapid.SampledFrom([]string{`"`, `\`, `\"`, "}", "],", `"json":1`, "<&>", "\u2028"}).AsAny(),
	}
	if depth == 0 {
		return rapid.OneOf(scalars...)
	}
	inner := rapid.Deferred(func() *rapid.Generator[any] { return tree(depth - 1) })
	return rapid.OneOf(append(scalars,
		rapid.SliceOfN(inner, 0, 4).AsAny(),
		rapid.MapOfN(rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"json", "payload", "data"})), inner, 0, 4).AsAny())...)
}

// normal is the value as encoding/json reads it back: nil slices, for example, are lists.
func normal(t interface{ Fatal(...any) }, text []byte) (v any) {
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestAJSONPayloadSurvivesEveryWay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value, err := json.Marshal(tree(3).Draw(t, "value"))
		if err != nil {
			t.Fatal(err)
		}
		want := normal(t, value)
		var spaced bytes.Buffer
		if err := json.Indent(&spaced, value, "", rapid.SampledFrom([]string{"", " ", "\t"}).Draw(t, "indent")); err != nil {
			t.Fatal(err)
		}
		check := func(how string, p *starlingv1.Payload, err error) {
			if err != nil {
				t.Fatalf("%s: %v", how, err)
			}
			if got := normal(t, p.GetData()); !reflect.DeepEqual(got, want) || p.GetContentType() != JSONContentType {
				t.Fatalf("%s: got %s (%s), want %s", how, p.GetData(), p.GetContentType(), value)
			}
		}

		// a request in JSON
		text := `{"method":"m", "payload" : {"json": ` + spaced.String() + ` } , "metadata":{"payload":"{\"json\":1}"}}`
		var m starlingv1.MulticallRequest
		err = UnmarshalJSON([]byte(text), &m)
		check("JSON", m.GetPayload(), err)
		if !bytes.Equal(m.GetPayload().GetData(), value) {
			t.Fatalf("the payload became %q, want %q without space", m.GetPayload().GetData(), value)
		}
		if m.GetMethod() != "m" || m.GetMetadata()["payload"] != `{"json":1}` {
			t.Fatalf("the rest of the message became %v", &m)
		}

		// a binary request
		var v structpb.Value
		if err := protojson.Unmarshal(value, &v); err != nil {
			t.Skip("not a value in protobuf: ", err)
		}
		sent := &starlingv1.RespondRequest{Reply: &starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Json{Json: &v}}}}}
		encoded, err := proto.Marshal(sent)
		if err != nil {
			t.Fatal(err)
		}
		var got starlingv1.RespondRequest
		hide(encoded, got.ProtoReflect().Descriptor())
		if err := proto.Unmarshal(encoded, &got); err != nil {
			t.Fatal(err)
		}
		err = FromValue(got.GetReply().GetPayload())
		check("hidden value", got.GetReply().GetPayload(), err)
		err = FromValue(sent.GetReply().GetPayload())
		check("value", sent.GetReply().GetPayload(), err)

		// the response in JSON
		answer := &starlingv1.RespondRequest{Reply: &starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: m.GetPayload()}}}
		out, err := MarshalJSON(answer)
		if err != nil {
			t.Fatal(err)
		}
		back, _ := normal(t, out).(map[string]any)["reply"].(map[string]any)["payload"].(map[string]any)
		if !reflect.DeepEqual(back["json"], want) || back["data"] != nil {
			t.Fatalf("written as %s, want json: %s", out, value)
		}
	})
}

func TestPayloadsThatAreNotJSONStayBytes(t *testing.T) {
	large := bytes.Repeat([]byte{0, 1, 2, 250}, 10_000)
	m := &starlingv1.MulticallResponse{}
	for _, p := range []*starlingv1.Payload{
		{Body: &starlingv1.Payload_Data{Data: []byte("{")}, ContentType: JSONContentType},
		{Body: &starlingv1.Payload_Data{Data: large}, ContentType: "application/octet-stream"},
		{Body: &starlingv1.Payload_Data{Data: []byte(`[1]`)}, ContentType: JSONContentType},
		{Body: &starlingv1.Payload_Text{Text: "hi"}},
		{Body: &starlingv1.Payload_Data{Data: []byte("\xff")}, ContentType: "text/plain"},
		{Body: &starlingv1.Payload_Data{}, ContentType: "application/json"},
		{Body: &starlingv1.Payload_Data{Data: large[1:]}},
	} {
		m.Verdicts = append(m.Verdicts, &starlingv1.NodeVerdict{Payload: p})
	}
	want, _ := proto.Clone(m).(*starlingv1.MulticallResponse)
	text, err := MarshalJSON(m)
	if err != nil {
		t.Fatal(err)
	}
	var got starlingv1.MulticallResponse
	if err := protojson.Unmarshal(text, &got); err != nil {
		t.Fatalf("%v in %.300s", err, text)
	}
	if list := got.GetVerdicts()[2].GetPayload().GetJson().GetListValue().GetValues(); len(list) != 1 {
		t.Errorf("the JSON payload became %v", got.GetVerdicts()[2])
	}
	got.Verdicts[2], want.Verdicts[2] = nil, nil
	if !proto.Equal(&got, want) {
		t.Errorf("got %.500v, want %.500v", &got, want)
	}
}

// TestAPayloadCannotMakeAResponseUnreadable: many parsers reject these payloads, and with them the results of all other nodes.
func TestAPayloadCannotMakeAResponseUnreadable(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat(`{"a":[`, depth/2) + strings.Repeat(`]}`, depth/2) }
	for text, portable := range map[string]bool{
		nested(levelsMax): true, nested(levelsMax + 2): false, `["[[", "` + strings.Repeat("[", 100) + `\""]`: true,
		`["\ud83d\ude00", "\u00e9", "\\ud800", "\\\ud83d\ude00"]`: true, `"\ud800"`: false, `"\udc00\ud800"`: false, `{"\ud800x":1}`: false, `"\ud800\n"`: false,
		`[1e308, -1.5E-3, 0, ` + strings.Repeat("9", 300) + `]`: true, `1e309`: false, `[-` + strings.Repeat("9", 400) + `]`: false,
	} {
		p := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(text)}, ContentType: JSONContentType}
		if out, err := MarshalJSON(&starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: p}}); err != nil || bytes.Contains(out, []byte(`"json"`)) != portable {
			t.Errorf("%.60s was written as %.100s (%v)", text, out, err)
		}
	}
}

func TestTextIsWrittenAsText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.OneOf(rapid.String(), rapid.StringOf(rapid.Rune())).Draw(t, "text")
		text, err := MarshalJSON(&starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: &starlingv1.Payload{
			Body: &starlingv1.Payload_Data{Data: []byte(want)}, ContentType: "text/plain; charset=utf-8",
		}}})
		if err != nil {
			t.Fatal(err)
		}
		var got starlingv1.Reply
		if err := protojson.Unmarshal(text, &got); err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		if p, ok := got.GetPayload().GetBody().(*starlingv1.Payload_Text); !ok || p.Text != want {
			t.Fatalf("%q was written as %s", want, text)
		}
	})
}

func TestWhatIsNotJSONIsAnError(t *testing.T) {
	for _, text := range []string{
		"", "{", `{"payload":{"json":}}`, `{"payload":{"json":[1,]}}`, `{"payload":{"json":"` + "\xff" + `"}}`, `{"payload":{"json":1}`,
		`{"payload":{"json":` + strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000) + `}}`,
		`{"payload":{"json":1,"json":2}}`, `{"payload":{"json":1,"text":"a"}}`, `{"payloda":{}}`, `[]`, `7`,
	} {
		if err := UnmarshalJSON([]byte(text), &starlingv1.MulticallRequest{}); err == nil {
			t.Errorf("%.50s was accepted", text)
		}
	}
}

// The sidecar checks a payload while it reads it. It must not accept more or less than encoding/json.
func TestADamagedPayloadIsJudgedAsByEncodingJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value, err := json.Marshal(tree(2).Draw(t, "value"))
		if err != nil {
			t.Fatal(err)
		}
		from := rapid.IntRange(0, len(value)).Draw(t, "from")
		to := rapid.IntRange(from, min(from+2, len(value))).Draw(t, "to")
		damage := rapid.SampledFrom(append(strings.Split(" \n\x01,:\"\\[]{}0-.x", ""), ""))
		value = slices.Concat(value[:from], []byte(damage.Draw(t, "damage")), value[to:])
		isValid := json.Valid(value) && utf8.Valid(value)
		text := slices.Concat([]byte(`{"payload":{"json":`), value, []byte(`}}`))
		if err := UnmarshalJSON(text, &starlingv1.CallRequest{}); (err == nil) != isValid {
			t.Fatalf("%q: %v, but encoding/json accepts it: %v", value, err, isValid)
		}
		if isPortable(value) && !isValid {
			t.Fatalf("%q would be written as JSON", value)
		}
	})
}

func TestASyntaxErrorNamesItsPlace(t *testing.T) {
	err := UnmarshalJSON([]byte(`{"payload":{"json":[1,x]}}`), &starlingv1.CallRequest{})
	if err == nil || !strings.HasPrefix(err.Error(), "syntax error at byte 23: invalid character 'x'") {
		t.Errorf("got %v", err)
	}
}

// A payload of many small values is where a tree costs most: a hundred times its text.
func TestMemoryFollowsTheTextOfAPayload(t *testing.T) {
	const size = 2 << 20
	list := "[" + strings.Repeat("0,", size/2) + "0]"
	text := []byte(`{"payload":{"json":` + list + `}}`)
	var v structpb.ListValue
	for range size / 13 {
		v.Values = append(v.Values, structpb.NewNumberValue(0))
	}
	encoded, err := proto.Marshal(&starlingv1.CallRequest{Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Json{Json: structpb.NewListValue(&v)}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, work := range map[string]func(){
		"read JSON": func() {
			if err := UnmarshalJSON(text, &starlingv1.CallRequest{}); err != nil {
				t.Error(err)
			}
		},
		"read binary": func() {
			var m starlingv1.CallRequest
			if err := UnmarshalBinary(bytes.Clone(encoded), &m); err != nil {
				t.Error(err)
			}
			if err := FromValue(m.GetPayload()); err != nil {
				t.Error(err)
			}
		},
		"write JSON": func() {
			p := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(list)}, ContentType: JSONContentType}
			if _, err := MarshalJSON(&starlingv1.CallResponse{Verdict: &starlingv1.NodeVerdict{Payload: p}}); err != nil {
				t.Error(err)
			}
		},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		work()
		runtime.ReadMemStats(&after)
		// With the race detector, a slice that grows is allocated twice.
		if used := after.TotalAlloc - before.TotalAlloc; used > race.Size[uint64](10, 20)*size {
			t.Errorf("%s: %d MiB were allocated for a payload of %d MiB", name, used>>20, size>>20)
		}
	}
}

func FuzzUnmarshalNeverPanics(f *testing.F) {
	f.Add([]byte(`{"method":"m","payload":{"json":{"a":[1,"]"]}}}`))
	f.Add([]byte(`{"payload":[{"json":1}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var m starlingv1.MulticallRequest
		if err := UnmarshalJSON(text, &m); err == nil && len(m.GetPayload().GetData()) > 0 && m.GetPayload().GetContentType() == JSONContentType {
			_, _ = MarshalJSON(&m)
		}
		b := bytes.Clone(text)
		hide(b, m.ProtoReflect().Descriptor())
		if proto.Unmarshal(b, &m) == nil && m.GetPayload() != nil {
			_ = FromValue(m.GetPayload())
		}
	})
}
