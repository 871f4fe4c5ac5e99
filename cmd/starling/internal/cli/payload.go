package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/userfile"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// PayloadHelp is the end of the help of each command that has a PAYLOAD.
const PayloadHelp = `

PAYLOAD is text, @FILE to read a file, or @- to read standard input. A JSON object or array is sent with the
content type application/json, any other text as text/plain, and other data as application/octet-stream. A
number such as 1e3 is text. Text with a byte order mark is sent as UTF-8 without the mark. Use --content-type
to choose another type; unless it is JSON, the bytes are then sent unchanged.`

// PayloadFlag adds the flag --content-type. The result reads the PAYLOAD in args. Without an argument the payload is empty.
func PayloadFlag(c *cobra.Command) func(args []string) (*starlingv1.Payload, error) {
	contentType := c.Flags().String("content-type", "", "content `type` of the payload")
	return func(args []string) (*starlingv1.Payload, error) {
		if len(args) == 0 {
			return &starlingv1.Payload{ContentType: *contentType}, nil
		}
		data, err := []byte(args[0]), error(nil)
		if name, isFile := strings.CutPrefix(args[0], "@"); isFile {
			data, err = ReadInput(c, name, userfile.PayloadMax)
		}
		if err != nil {
			return nil, fmt.Errorf("read the payload: %w", err)
		}
		data = withoutMark(data, *contentType)
		p := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: data}, ContentType: *contentType}
		switch {
		case *contentType != "":
		case isObjectOrArray(data):
			p.ContentType = "application/json"
		case utf8.Valid(data):
			p.ContentType = "text/plain; charset=utf-8"
		}
		return p, nil
	}
}

// ReadInput reads at most limit bytes from a file, or from standard input if the name is "-". A signal ends the wait.
func ReadInput(c *cobra.Command, file string, limit int) ([]byte, error) {
	return term.AwaitInput(c.Context(), func() ([]byte, error) {
		if file == "-" {
			return userfile.ReadFrom("standard input", c.InOrStdin(), limit)
		}
		return userfile.Read(file, limit)
	})
}

// withoutMark converts text that has a byte order mark to UTF-8 without the mark. Binary data can begin with the same bytes, and stays as it is.
func withoutMark(data []byte, contentType string) []byte {
	text, marked := bytes.CutPrefix(data, []byte(userfile.BOM))
	wide := bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff})
	if wide {
		var err error
		text, err = userfile.Decode("", data)
		marked = err == nil
	}
	switch {
	case !marked:
	case contentType == "application/json" || strings.HasSuffix(contentType, "+json") || strings.EqualFold(contentType, "application/json; charset=utf-8"):
		if json.Valid(text) {
			return text
		}
	case contentType == "" && (isObjectOrArray(text) || isPlainText(text, wide)):
		return text
	}
	return data
}

// isPlainText reports whether decoded data looks like text. Almost any bytes are valid UTF-16, so half of its characters must be ASCII.
func isPlainText(text []byte, wide bool) bool {
	all, ascii := 0, 0
	for _, r := range string(text) {
		if r == utf8.RuneError || unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) {
			return false
		}
		if all++; r < utf8.RuneSelf {
			ascii++
		}
	}
	return all > 0 && (!wide || 2*ascii >= all)
}

func isObjectOrArray(data []byte) bool {
	text := bytes.TrimSpace(data)
	return (bytes.HasPrefix(text, []byte("{")) || bytes.HasPrefix(text, []byte("["))) && json.Valid(data)
}
