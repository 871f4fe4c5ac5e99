package api

import (
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// BuiltInPrefix begins the names of the methods that the sidecar itself serves, and of the metadata that belongs to it.
const BuiltInPrefix = "starling."

// ForwardGroup begins the names of the groups with which a node publishes its routes. Applications cannot join them.
const ForwardGroup = BuiltInPrefix + "forward:"

// PingMethod is a built-in method. Every sidecar replies with the payload of the request.
const PingMethod = BuiltInPrefix + "ping"

// BuiltIn reports whether a name belongs to the sidecar.
func BuiltIn(name string) bool { return strings.HasPrefix(name, BuiltInPrefix) }

const textType = "text/plain; charset=utf-8"

// Content returns the bytes and the media type of a payload, whichever of its fields the application has set.
func Content(field string, p *starlingv1.Payload) ([]byte, string, *Error) {
	switch b := p.GetBody().(type) {
	case *starlingv1.Payload_Data:
		return b.Data, p.GetContentType(), nil
	case *starlingv1.Payload_Text:
		return []byte(b.Text), cmp.Or(p.GetContentType(), textType), nil
	default: // JSON, or nothing
		if err := FromValue(p); err != nil {
			return nil, "", Errorf(BadRequest, "%s.json: %v", field, err)
		}
		return p.GetData(), p.GetContentType(), nil
	}
}

// CheckPairs returns an error if a field has too many key-value pairs, or one of them is too long.
func CheckPairs(field string, m map[string]string, most int) *Error {
	if len(m) > most {
		return Errorf(BadRequest, "%s has %d pairs; the maximum is %d", field, len(m), most)
	}
	for k, v := range m {
		if k == "" || len(k) > protocol.MaxName || len(v) > protocol.MaxValue {
			return Errorf(BadRequest, "%s %.40q: the key must have 1 to %d bytes and the value at most %d", field, k, protocol.MaxName, protocol.MaxValue)
		}
	}
	return nil
}

// CheckName returns what is wrong with the name of a method, topic or group, or an empty string.
func CheckName(name string) string {
	switch {
	case name == "":
		return "must not be empty"
	case len(name) > protocol.MaxName-1: // abcasts to a method add a byte
		return "must have at most 254 bytes"
	case !utf8.ValidString(name):
		return "must be valid UTF-8"
	case name[0] == '/':
		return "must not begin with /"
	case strings.ContainsFunc(name, unicode.IsControl):
		return "must not contain control characters"
	}
	return ""
}

// CheckStateGroup returns what is wrong with the name of a state group, or an empty string.
func CheckStateGroup(name string) string {
	if name == "" || len(name) > 63 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return "must consist of 1 to 63 lower-case letters, digits, - and _"
	}
	return ""
}

// Duration parses a duration of a request, such as "500ms". An empty text selects the default.
func Duration(field, text string, byDefault, atMost time.Duration) (time.Duration, *Error) {
	if text == "" {
		return byDefault, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, Errorf(BadRequest, `%s is %.40q; write a duration as a number and a unit, such as "500ms" or "1m30s"`, field, text)
	}
	if d <= 0 || d > atMost {
		return 0, Errorf(BadRequest, "%s is %v; it must be greater than 0 and at most %v", field, d, atMost)
	}
	return d, nil
}

// Margin returns how long before the deadline of the caller a call ends, so that the response arrives in time.
func Margin(timeout time.Duration) time.Duration {
	return min(max(timeout/10, 10*time.Millisecond), 250*time.Millisecond, timeout/2)
}
