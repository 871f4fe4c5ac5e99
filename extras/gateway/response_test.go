package gateway

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The memory budget counts a reply and a third more than one copy, whatever its type and the form of the response.
func TestAReplyIsWrittenWithAtMostOneCopy(t *testing.T) {
	const size = 1 << 20
	for contentType, data := range map[string][]byte{
		"application/octet-stream": bytes.Repeat([]byte{0xff}, size),
		"text/plain":               bytes.Repeat([]byte("\x01 "), size/2),
		"application/problem+json": []byte("[\n\"" + strings.Repeat("a", size) + "\"\r\n]"),
	} {
		for _, form := range []string{"whole", "stream", "table"} {
			payload := &starlingv1.Payload{ContentType: contentType, Body: &starlingv1.Payload_Data{Data: data}}
			v := &starlingv1.NodeVerdict{Verdict: "replied", Payload: payload}
			all := &starlingv1.MulticallResponse{
				Verdicts: []*starlingv1.NodeVerdict{v}, Summary: &starlingv1.Summary{}, Snapshot: &starlingv1.Snapshot{},
			}
			client := httptest.NewRecorder()
			client.Body.Grow(8 * size)
			w := &response{ResponseWriter: struct{ http.ResponseWriter }{client}, table: form == "table"}
			allocated := allocatedBy(func() {
				if form == "stream" {
					w.stream(v)
				} else {
					w.finish(&call{}, &results{MulticallResponse: all})
				}
			})
			if allocated > size*4/3 {
				t.Errorf("%s as %s: %d bytes were allocated for a reply of %d", contentType, form, allocated, size)
			}
			text := client.Body.Bytes()
			if !w.table && (len(text) < size || !json.Valid(text) || bytes.IndexAny(text, "\r\n") != len(text)-1) {
				t.Errorf("%s as %s: the response is not one line of JSON with the reply: %.100q", contentType, form, text)
			}
		}
	}
}

func allocatedBy(work func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}
