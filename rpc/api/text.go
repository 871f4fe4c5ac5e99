package api

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"mime"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// MarshalJSON encodes a message as protojson does, with the field names of the .proto files and with all fields. A payload in `data` is written
// as `json` or `text` if its content type and its bytes allow that. Marshal changes the payloads of the message, so the caller must not use
// the message afterwards.
//
// Marshal does not give payloads to protojson, which copies them each time its buffer becomes too small. Protojson writes a mark for each
// payload, and Marshal replaces the marks.
func MarshalJSON(m proto.Message) ([]byte, error) {
	e, err := encodeJSON(m, false)
	if err != nil || len(e.bodies) == 0 {
		return e.Text, err
	}
	out := bytes.NewBuffer(make([]byte, 0, e.Size()+1)) // with space for a final newline
	e.Fill(out)
	return out.Bytes(), nil
}

// EncodeJSON encodes as MarshalJSON does, but leaves it to the caller to write the payloads.
func EncodeJSON(m proto.Message) (Encoded, error) { return encodeJSON(m, false) }

// EncodeHTTPResult encodes as MarshalJSON does, except that a content type with the suffix +json gets `json` in
// addition to `data`, where existing programs expect it. So the result is not valid for protojson.
func EncodeHTTPResult(m proto.Message) (Encoded, error) { return encodeJSON(m, true) }

// Encoded is the JSON of a message, without a copy of its payloads. Fill writes it.
type Encoded struct {
	Text   []byte // has a mark for each payload
	bodies []body
}

// Size returns the approximate number of bytes that Fill writes.
func (e Encoded) Size() int {
	size := len(e.Text)
	for i := range e.bodies {
		size += e.bodies[i].size()
	}
	return size
}

func encodeJSON(m proto.Message, withSuffix bool) (Encoded, error) {
	var bodies []body
	payloads(m, func(p *starlingv1.Payload) {
		b := body{data: p.GetData(), form: formOf(p, withSuffix)}
		mark := binary.BigEndian.AppendUint32(bytes.Clone(marks[:]), uint32(len(bodies)))
		switch {
		case b.form == asJSON:
			p.Body = &starlingv1.Payload_Json{Json: structpb.NewStringValue(base64.StdEncoding.EncodeToString(mark))}
		case b.form == asText:
			p.Body = &starlingv1.Payload_Text{Text: base64.StdEncoding.EncodeToString(mark)}
		case len(b.data) > 0:
			p.Body = &starlingv1.Payload_Data{Data: mark}
		default:
			return
		}
		bodies = append(bodies, b)
	})
	text, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	return Encoded{text, bodies}, err
}

// marks is the beginning of all marks. It is random, so that no application can use it in its data.
var marks = newMarks()

func newMarks() (m [20]byte) {
	_, _ = rand.Read(m[:]) // never fails
	return m
}

// form is the field in which a payload is written.
type form uint8

const (
	asData form = iota // base64
	asText
	asJSON
	asDataAndJSON
)

// formOf returns the form for the content type and the bytes of a payload.
func formOf(p *starlingv1.Payload, withSuffix bool) form {
	if _, ok := p.GetBody().(*starlingv1.Payload_Data); !ok || p.GetContentType() == "" || !utf8.Valid(p.GetData()) {
		return asData
	}
	kind := p.GetContentType()
	if kind != JSONContentType {
		kind, _, _ = mime.ParseMediaType(kind)
	}
	switch {
	case strings.HasPrefix(kind, "text/"):
		return asText
	case kind == JSONContentType && isPortable(p.GetData()):
		return asJSON
	case withSuffix && strings.HasSuffix(kind, "+json") && isPortable(p.GetData()):
		return asDataAndJSON
	default:
		return asData
	}
}

// body is a payload that Fill writes.
type body struct {
	data []byte
	form form
}

func (b *body) size() int {
	switch b.form {
	case asJSON:
		return len(b.data)
	case asText:
		n := len(b.data) + 2
		for _, c := range b.data {
			n += len(escapes[c])
		}
		return n
	default:
		return base64.StdEncoding.EncodedLen(len(b.data)) + 2
	}
}

func (b *body) write(w io.Writer) {
	if b.form == asJSON {
		_, _ = w.Write(b.data)
		return
	}
	_, _ = io.WriteString(w, `"`)
	if b.form == asText {
		writeEscaped(w, b.data)
	} else {
		encoder := base64.NewEncoder(base64.StdEncoding, w)
		_, _ = encoder.Write(b.data)
		_ = encoder.Close()
	}
	_, _ = io.WriteString(w, `"`)
	if b.form == asDataAndJSON {
		_, _ = io.WriteString(w, `,"json":`)
		_, _ = w.Write(b.data)
	}
}

func writeEscaped(w io.Writer, text []byte) {
	plain := 0
	for i, c := range text {
		if e := escapes[c]; e != "" {
			_, _ = w.Write(text[plain:i])
			_, _ = io.WriteString(w, e)
			plain = i + 1
		}
	}
	_, _ = w.Write(text[plain:])
}

// escapes has the escape sequences for bytes that must not appear in a JSON string.
var escapes = newEscapes()

func newEscapes() (e [256]string) {
	for c := range ' ' {
		e[c] = fmt.Sprintf(`\u%04x`, c)
	}
	e['"'], e['\\'], e['\n'], e['\r'], e['\t'] = `\"`, `\\`, `\n`, `\r`, `\t`
	return e
}

// Fill writes the text with the payloads in place of their marks. It makes many small writes, and ignores their errors.
func (e Encoded) Fill(w io.Writer) {
	text := e.Text
	const exact = len(marks) / 3 * 3 // these bytes of a mark have the same base64 text in all marks
	prefix := []byte(`"` + base64.StdEncoding.EncodeToString(marks[:exact]))
	length := base64.StdEncoding.EncodedLen(len(marks)+4) + 2
	for {
		at := bytes.Index(text, prefix)
		if at < 0 {
			_, _ = w.Write(text)
			return
		}
		mark, _ := base64.StdEncoding.DecodeString(string(text[at+1 : at+length-1]))
		_, _ = w.Write(text[:at])
		e.bodies[binary.BigEndian.Uint32(mark[len(marks):])].write(w)
		text = text[at+length:]
	}
}
