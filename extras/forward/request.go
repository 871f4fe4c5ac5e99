package forward

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The keys of the metadata with which a caller describes the HTTP request.
const (
	VerbKey   = "http.method"  // the default is the first verb of the route
	PathKey   = "http.path"    // a path, a query or both, which are appended to the URL of the route
	HeaderKey = "http.header." // followed by the name of a header in lower case

	// ResponseKey asks for the status and the headers in the result, see CutResponse.
	ResponseKey = "http.response"
	// WatchKey has the least time for which a route with a health URL checks the application before it replies.
	WatchKey = "http.watch"
)

// refusal returns the error for a request that a route does not accept.
func refusal(format string, args ...any) error { return fmt.Errorf("the route "+format, args...) }

// IsRefusal reports whether the route of a node did not accept the verb, the path or a header of the caller.
func IsRefusal(v *starlingv1.NodeVerdict) bool { return v.GetCause() == protocol.CodeRouteRefused }

// header is a header that the requests of a route can have. It is omitted if it has no value, unless it is configured.
type header struct {
	name, value string
	configured  bool
	keys        []string // of the metadata; the last one with a value replaces value
}

const contentType = "Content-Type"

// headersOf returns the headers of a route, except Content-Length. host is that of its URL.
func headersOf(r Route, host string) []header {
	list := []header{
		{name: "Host", value: host}, {name: "User-Agent", value: "starling"}, {name: contentType},
		{name: "Traceparent", keys: []string{"traceparent"}}, {name: "Tracestate", keys: []string{"tracestate"}},
	}
	find := func(name string) *header {
		name = http.CanonicalHeaderKey(name)
		i := slices.IndexFunc(list, func(h header) bool { return h.name == name })
		if i < 0 {
			i, list = len(list), append(list, header{name: name})
		}
		return &list[i]
	}
	for _, name := range r.PassHeaders {
		if name == AllHeaders {
			continue
		}
		h := find(name)
		h.keys = append(h.keys, HeaderKey+strings.ToLower(name))
	}
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		h := find(name)
		h.value, h.configured, h.keys = r.Headers[name], true, nil
	}
	return list
}

// headersFor returns the headers of the route, with the further ones of a caller, and the names of the dropped ones.
func (e *endpoint) headersFor(metadata map[string]string) (list []header, dropped []string) {
	list = slices.Clone(e.headers)
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		name, isHeader := strings.CutPrefix(key, HeaderKey)
		if !isHeader {
			continue
		}
		i := slices.IndexFunc(list, func(h header) bool { return strings.EqualFold(h.name, name) })
		switch {
		case i >= 0 && (list[i].configured || slices.Contains(list[i].keys, key)):
		case name == "host" && strings.EqualFold(metadata[key], e.site()) && !slices.Contains(e.PassHeaders, AllHeaders):
		case !slices.Contains(e.PassHeaders, AllHeaders) || !isToken(name) || IsFraming(name):
			if !IsIncidental(name) {
				dropped = append(dropped, http.CanonicalHeaderKey(name))
			}
		case i >= 0:
			list[i].keys = append(slices.Clip(list[i].keys), key)
		default:
			list = append(list, header{name: http.CanonicalHeaderKey(name), keys: []string{key}})
		}
	}
	return list, dropped
}

// appendHead appends a request up to its body of size bytes, and returns its verb. The error is for the caller.
func (e *endpoint) appendHead(
	head []byte, metadata map[string]string, mediaType string, size int,
) (verb string, _ []byte, _ error) {
	verb = cmp.Or(metadata[VerbKey], e.Verbs[0])
	if !slices.Contains(e.Verbs, verb) {
		return "", nil, refusal("allows %s, not the verb %.20q", strings.Join(e.Verbs, " and "), verb)
	}
	target, err := e.join(metadata[PathKey])
	if err != nil {
		return "", nil, err
	}
	headers, _ := e.headersFor(metadata)
	head = append(append(append(append(head, verb...), ' '), target...), " HTTP/1.1\r\n"...)
	for _, h := range headers {
		value, isSet := h.value, h.configured
		if h.name == contentType && !h.configured {
			value = mediaType
		}
		for _, key := range h.keys {
			given, isGiven := metadata[key]
			value, isSet = cmp.Or(given, value), isSet || isGiven
		}
		if !isFieldValue(value) {
			return "", nil, refusal("accepts no line break or other control character in the header %s", h.name)
		}
		if value != "" || isSet {
			head = append(append(append(append(head, h.name...), ": "...), value...), "\r\n"...)
		}
	}
	if size > 0 || verb != http.MethodGet && verb != http.MethodHead {
		head = append(strconv.AppendInt(append(head, "Content-Length: "...), int64(size), 10), "\r\n"...)
	}
	return verb, append(head, "\r\n"...), nil
}

// join appends the path and the query of a caller to those of the route.
func (e *endpoint) join(sub string) (string, error) {
	switch {
	case sub == "" || !e.Subpaths && (sub == "/" || sub == "?"): // a request to a gateway always has a path
		return e.target, nil
	case !e.Subpaths:
		return "", refusal("accepts no path or query (subpaths), but the call has one") // it can be secret
	}
	if err := CheckPath(sub); err != nil {
		return "", refusal("does not accept the path: %w", err)
	}
	if sub[0] == '?' {
		return e.target + sub, nil
	}
	prefix := strings.TrimSuffix(e.target, "/")
	if prefix != "" && canLeave(sub) { // without a prefix, every path belongs to the route
		return "", refusal("has a path, so it accepts no segments of dots or control characters behind it")
	}
	return prefix + sub, nil
}

// decodings is how often canLeave replaces escapes. Each proxy in front of an application can do that once.
const decodings = 4

// CheckPath returns an error if a path with an optional query cannot be a part of a request line.
func CheckPath(sub string) error {
	switch {
	case sub != "" && sub[0] != '/' && sub[0] != '?':
		return errors.New("the path must begin with / or ?")
	case strings.ContainsFunc(sub, func(r rune) bool { return r <= ' ' || r == 0x7f }):
		return errors.New("the path contains a space or a control character, which needs an escape such as %20")
	}
	return nil
}

// overlong has invalid encodings of dots and slashes, which some servers decode all the same.
var overlong = strings.NewReplacer(
	"\xc0\xae", ".", "\xe0\x80\xae", ".", "\xf0\x80\x80\xae", ".", "%u002e", ".", "%u002E", ".",
	"\xc0\xaf", "/", "\xe0\x80\xaf", "/", "\xf0\x80\x80\xaf", "/", "%u002f", "/", "%u002F", "/",
	"\xc1\x9c", "/", "\xe0\x81\x9c", "/", "\xf0\x80\x81\x9c", "/", "%u005c", "/", "%u005C", "/", `\`, "/",
)

// canLeave reports whether any server could resolve a path to one outside of the path that it is appended to.
func canLeave(sub string) bool {
	path, _, _ := strings.Cut(sub, "?")
	for range decodings {
		path = unescape(path)
	}
	if unescape(path) != path || strings.ContainsFunc(path, func(r rune) bool { return r < ' ' }) {
		return true
	}
	for segment := range strings.SplitSeq(overlong.Replace(path), "/") {
		name := segment[:strings.IndexAny(segment+";", ";?#")] // some servers ignore the rest
		if strings.Contains(name, ".") && strings.Trim(name, ". ") == "" {
			return true
		}
	}
	return false
}

// unescape replaces the valid escapes, and keeps the others.
func unescape(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	var out []byte
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '%' && i+2 < len(text) {
			if n, err := strconv.ParseUint(text[i+1:i+3], 16, 8); err == nil {
				c, i = byte(n), i+2
			}
		}
		out = append(out, c)
	}
	return string(out)
}
