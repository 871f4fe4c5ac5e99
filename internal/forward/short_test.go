package forward

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
)

var shortResponses = []string{
	"HTTP/1.1 200 OK\r\nDate: Sat, 26 Dec 2026 10:00:00 GMT\r\nContent-Length: 2\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nok",
	"HTTP/1.1 202 \r\ncontent-length:0\r\nCONNECTION: Keep-Alive \r\n\r\n",
	"HTTP/1.1 204 No Content\r\n\r\n",
	"HTTP/1.1 204 No Content\r\nContent-Length: 0\r\nContent-Type:\r\n\r\n",
}

// agree fails if parseShort accepts a response that net/http reads differently.
func agree(t *testing.T, data []byte) {
	t.Helper()
	mediaType, body, ok := parseShort(data)
	if !ok {
		return
	}
	in := bufio.NewReader(bytes.NewReader(data))
	r, err := http.ReadResponse(in, &http.Request{Method: http.MethodPost})
	if err != nil {
		t.Fatalf("%q is accepted, but net/http reports: %v", data, err)
	}
	defer r.Body.Close()
	want, err := io.ReadAll(r.Body)
	rest, _ := io.ReadAll(in)
	if err != nil || len(rest) > 0 || r.Close || r.StatusCode/100 != 2 || !bytes.Equal(body, want) || string(mediaType) != r.Header.Get(contentType) {
		t.Fatalf("%q has type %q and body %q, but net/http reads %+v with body %q, rest %q and error %v", data, mediaType, body, r, want, rest, err)
	}
}

func TestAShortResponseIsReadAsByPackageHTTP(t *testing.T) {
	insertions := []string{
		"", " ", "\t", "\r", "\n", "\r\n", ":", "0", "4", "+", "-", "x", "\x00", "\xff", "\r\n x", "\r\nConnection: close", "\r\nConnection: keep-alive, close",
		"\r\nTransfer-Encoding: chunked", "\r\ntransfer-encoding : chunked", "\r\nContent-Length: 2", "\r\nContent-Length: 0", "\r\nContent-Type: a/b",
	}
	for _, text := range shortResponses {
		if _, _, ok := parseShort([]byte(text)); !ok {
			t.Errorf("%q is left to net/http", text)
		}
		for i := range len(text) + 1 {
			agree(t, []byte(text[:i]))
			for _, insert := range insertions {
				agree(t, []byte(text[:i]+insert+text[i:]))
				agree(t, []byte(text[:i]+insert+text[min(i+1, len(text)):]))
			}
		}
		agree(t, []byte(strings.Replace(text, "1.1", "1.0", 1)))
	}
}

func FuzzShortResponse(f *testing.F) {
	for _, text := range shortResponses {
		f.Add([]byte(text))
	}
	f.Fuzz(agree)
}
