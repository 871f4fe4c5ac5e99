package local

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/rpc/api"
)

// Package connect responds to the error of a codec itself, without an error code. To a client, that means that handlers
// may have run. So the codecs of the server put their error into the message, and the interceptor returns it.

// errorField has that error. Protobuf reserves the number, so no message of the API can use it.
const errorField = protowire.FirstReservedNumber

type deferringJSON struct{ jsonCodec }

func (c deferringJSON) Unmarshal(data []byte, v any) error {
	return deferError(v, c.jsonCodec.Unmarshal(data, v))
}

type deferringBinary struct{ binaryCodec }

func (c deferringBinary) Unmarshal(data []byte, v any) error {
	return deferError(v, c.binaryCodec.Unmarshal(data, v))
}

// deferError replaces the content of a message by the error of its codec, if there is one.
func deferError(v any, err error) error {
	m, isMessage := v.(proto.Message)
	if err == nil || !isMessage {
		return err
	}
	proto.Reset(m)
	tag := protowire.AppendTag(nil, errorField, protowire.BytesType)
	m.ProtoReflect().SetUnknown(protowire.AppendString(tag, err.Error()))
	return nil
}

// deferredError returns the error that deferError has put into a message, or nil.
func deferredError(v any) error {
	m, isMessage := v.(proto.Message)
	if !isMessage {
		return nil
	}
	unknown := m.ProtoReflect().GetUnknown()
	field, _, size := protowire.ConsumeTag(unknown)
	if field != errorField {
		return nil
	}
	text, _ := protowire.ConsumeString(unknown[size:])
	return api.Errorf(api.BadRequest, "unmarshal message: %s", strings.ToValidUTF8(text, "?"))
}
