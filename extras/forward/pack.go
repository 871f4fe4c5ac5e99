package forward

import (
	"bytes"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The metadata of a call is too small for some requests, and a result has no field for a status. Both travel in front
// of the body in the payload, so that sidecars of every version can relay them.

const (
	// packedVerb begins the verb of a packed request, followed by the size of the packed part.
	packedVerb = "(too long) "
	// pairsMax leaves room in the metadata for the trace context.
	pairsMax = 24
	// responseType is the content type of a payload that has a Response in its first line.
	responseType = "application/x-starling-http-response"
)

// Pack returns the payload for a call with this metadata. If the request does not fit into the metadata, Pack moves it
// from there into the payload.
func Pack(metadata map[string]string, p *starlingv1.Payload) *starlingv1.Payload {
	var head []byte
	fits, pairs := true, 0
	for key, value := range metadata {
		if isRequestKey(key) {
			pairs++
			fits = fits && len(key) <= protocol.MaxName && len(value) <= protocol.MaxValue && utf8.ValidString(value)
			head = append(head, key+"\x00"+value+"\x00"...)
		}
	}
	if fits && pairs <= pairsMax {
		return p
	}
	body, mediaType, err := api.Content("payload", p)
	if err != nil {
		return p // the call reports it
	}
	maps.DeleteFunc(metadata, func(key, _ string) bool { return isRequestKey(key) })
	metadata[VerbKey] = packedVerb + strconv.Itoa(len(head))
	return newPayload(mediaType, append(head, body...))
}

// IsPacked reports whether Pack has changed the payload. Only a route undoes that, so a handler must not get it.
func IsPacked(metadata map[string]string) bool {
	return strings.HasPrefix(metadata[VerbKey], packedVerb)
}

// WhyNotForHandlers describes a request that Pack has changed.
const WhyNotForHandlers = "the method has no route, so the path with the query, and each header, must be UTF-8 of " +
	"at most 1 KiB; send the data as the payload"

func isRequestKey(key string) bool {
	return key == VerbKey || key == PathKey || strings.HasPrefix(key, HeaderKey)
}

// unpack undoes Pack. It does not change the request.
func unpack(r *starlingv1.Request) (metadata map[string]string, body []byte, _ error) {
	metadata, body = r.GetMetadata(), r.GetPayload().GetData()
	number, isPacked := strings.CutPrefix(metadata[VerbKey], packedVerb)
	if !isPacked {
		return metadata, body, nil
	}
	size, err := strconv.Atoi(number)
	if err != nil || size < 0 || size > min(len(body), headMax) {
		return nil, nil, refusal("accepts at most 64 KiB of path and headers")
	}
	metadata = maps.Clone(metadata)
	delete(metadata, VerbKey)
	parts := strings.Split(string(body[:size]), "\x00")
	for i := 0; i+1 < len(parts); i += 2 {
		metadata[parts[i]] = parts[i+1]
	}
	return metadata, body[size:], nil
}

// A Response is the status of an application's response, and the headers that its route returns.
type Response struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
}

// wrap puts the response in front of the body, unless the payload would then exceed the limit.
func (r *Response) wrap(p *starlingv1.Payload, limit int) *starlingv1.Payload {
	head, err := json.Marshal(wrapped{*r, p.GetContentType()})
	if err != nil || len(head)+1+len(p.GetData()) > limit {
		return p
	}
	return newPayload(responseType, append(append(head, '\n'), p.GetData()...))
}

type wrapped struct {
	Response
	ContentType string `json:"content_type"`
}

// CutResponse removes the Response from the result of a call with ResponseKey. It returns nil if there is none.
func CutResponse(v *starlingv1.NodeVerdict) *Response {
	p := v.GetPayload()
	if p == nil {
		p = v.GetError().GetDetails()
	}
	if p.GetContentType() != responseType {
		return nil
	}
	head, body, _ := bytes.Cut(p.GetData(), []byte("\n"))
	var w wrapped
	if json.Unmarshal(head, &w) != nil {
		return nil
	}
	p.ContentType, p.Body = w.ContentType, &starlingv1.Payload_Data{Data: body}
	return &w.Response
}

func newPayload(mediaType string, data []byte) *starlingv1.Payload {
	return &starlingv1.Payload{ContentType: mediaType, Body: &starlingv1.Payload_Data{Data: data}}
}
