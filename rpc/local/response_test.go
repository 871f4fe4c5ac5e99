package local

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// writeSizes notes the largest write of a response.
type writeSizes struct {
	*httptest.ResponseRecorder

	largest int
}

func (w *writeSizes) Write(p []byte) (int, error) {
	w.largest = max(w.largest, len(p))
	return w.ResponseRecorder.Write(p)
}

// A write that is larger than one payload shows that the sidecar has made a copy of the replies.
func TestAResponseInJSONIsWrittenWithoutACopyOfItsPayloads(t *testing.T) {
	const size = 256 << 10
	s := newSidecar(t)
	s.serve("demo.echo", echo)
	for form, value := range map[string]string{
		"data": base64.StdEncoding.EncodeToString(make([]byte, size)),
		"text": strings.Repeat("\x01", size), // its JSON is six times as large
		"json": strings.Repeat("x", size-len(`""`)),
	} {
		request, err := json.Marshal(map[string]any{
			"method": "demo.echo", "timeout": "2m", "payload": map[string]string{form: value},
		})
		if err != nil {
			t.Fatal(err)
		}
		w := &writeSizes{ResponseRecorder: httptest.NewRecorder()}
		const path = "/starling.v1.RpcService/Multicall"
		s.srv.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, bytes.NewReader(request)))

		var got any
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || !strings.HasSuffix(w.Body.String(), "}\n") {
			t.Fatalf("%s: want a line of JSON, got %.200s: %v", form, w.Body, err)
		}
		for i := range 3 {
			if at(t, got, "verdicts", i, "payload", form) != value {
				t.Errorf("%s: reply %d differs from the request", form, i)
			}
		}
		if w.largest > size {
			t.Errorf("%s: a write has %d bytes, want at most %d", form, w.largest, size)
		}
	}
}
