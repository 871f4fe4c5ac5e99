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
	"unicode"
	"unicode/utf8"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The keys of the metadata with which a caller describes the HTTP request.
const (
	VerbKey   = "http.method"  // the default is the first verb of the route
	PathKey   = "http.path"    // a path, a query or both, which are appended to the URL of the route
	HeaderKey = "http.header." // followed by the name of a header in lower case
)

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
		h := find(name)
		h.keys = append(h.keys, HeaderKey+strings.ToLower(name))
	}
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		h := find(name)
		h.value, h.configured, h.keys = r.Headers[name], true, nil
	}
	return list
}

// appendHead appends the request up to its body, and returns its verb. The error is for the caller.
func (e *endpoint) appendHead(head []byte, r *starlingv1.Request) (verb string, _ []byte, _ error) {
	metadata := r.GetMetadata()
	verb = cmp.Or(metadata[VerbKey], e.Verbs[0])
	if !slices.Contains(e.Verbs, verb) {
		return "", nil, fmt.Errorf("the route allows %s, not the verb %.20q", strings.Join(e.Verbs, " and "), verb)
	}
	target, err := e.join(metadata[PathKey])
	if err != nil {
		return "", nil, err
	}
	head = append(append(append(append(head, verb...), ' '), target...), " HTTP/1.1\r\n"...)
	for i := range e.headers {
		h := &e.headers[i]
		value := h.value
		if h.name == contentType && !h.configured {
			value = r.GetPayload().GetContentType()
		}
		for _, key := range h.keys {
			value = cmp.Or(metadata[key], value)
		}
		if !isFieldValue(value) {
			return "", nil, fmt.Errorf("the header %s contains a line break or another control character", h.name)
		}
		if value != "" || h.configured {
			head = append(append(append(append(head, h.name...), ": "...), value...), "\r\n"...)
		}
	}
	if size := len(r.GetPayload().GetData()); size > 0 || verb != http.MethodGet && verb != http.MethodHead {
		head = append(strconv.AppendInt(append(head, "Content-Length: "...), int64(size), 10), "\r\n"...)
	}
	return verb, append(head, "\r\n"...), nil
}

// join appends the path and the query of a caller to those of the route.
func (e *endpoint) join(sub string) (string, error) {
	switch {
	case sub == "":
		return e.target, nil
	case !e.Subpaths:
		return "", fmt.Errorf("the route accepts no path or query (subpaths), but the call has %.60q", sub)
	case sub[0] == '?':
		return e.target + sub, CheckPath(sub)
	}
	return strings.TrimSuffix(e.target, "/") + sub, CheckPath(sub)
}

// decodings is how often CheckPath replaces escapes. Each proxy in front of an application can do that once.
const decodings = 4

// CheckPath returns an error if a path with an optional query could lead outside of the path that it is appended to.
func CheckPath(sub string) error {
	path, _, _ := strings.Cut(sub, "?")
	switch {
	case path != "" && path[0] != '/':
		return errors.New("the path must begin with / or ?")
	case !isVisible(sub) || strings.Contains(sub, "#"):
		return errors.New("the path contains a space, # or another character that needs an escape such as %20")
	case strings.Contains(path, "//"):
		return errors.New("the path must not contain //")
	}
	for segment := range strings.SplitSeq(path, "/") {
		for range decodings {
			segment = unescape(segment)
		}
		name := segment[:strings.IndexAny(segment+";", ";?#")] // some servers ignore the rest
		switch {
		case unescape(segment) != segment || !utf8.ValidString(segment) || strings.ContainsFunc(segment, unicode.IsControl):
			return errors.New("the path must not contain escapes of line breaks, other control characters or invalid UTF-8")
		case strings.ContainsAny(segment, `/\`):
			return errors.New("the path must not contain a backslash or an encoded slash")
		case segment != "" && strings.Trim(name, ". ") == "":
			return errors.New("the path must not contain the segments . and ..") //nolint:revive,staticcheck // the dots are no punctuation
		}
	}
	return nil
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
