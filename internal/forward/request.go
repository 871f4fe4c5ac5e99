package forward

import (
	"cmp"
	"errors"
	"fmt"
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

// head returns the verb, and the request up to its body. The error is for the caller.
func (e *endpoint) head(r *starlingv1.Request) (verb string, head []byte, err error) {
	metadata := r.GetMetadata()
	verb = cmp.Or(metadata[VerbKey], e.Verbs[0])
	if !slices.Contains(e.Verbs, verb) {
		return "", nil, fmt.Errorf("the route allows %s, not the verb %.20q", strings.Join(e.Verbs, " and "), verb)
	}
	target, err := e.join(metadata[PathKey])
	if err != nil {
		return "", nil, err
	}
	headers := e.headers.Clone()
	pass := func(name, value string) {
		if !isFieldValue(value) {
			err = fmt.Errorf("the header %s contains a line break or another control character", name)
		} else if value != "" {
			headers.Set(name, value)
		}
	}
	pass("Content-Type", r.GetPayload().GetContentType())
	pass("Traceparent", metadata["traceparent"])
	pass("Tracestate", metadata["tracestate"])
	for _, name := range e.PassHeaders {
		pass(name, metadata[HeaderKey+strings.ToLower(name)])
	}
	for name, value := range e.Headers {
		headers.Set(name, value)
	}
	if size := len(r.GetPayload().GetData()); size > 0 || verb != http.MethodGet && verb != http.MethodHead {
		headers.Set("Content-Length", strconv.Itoa(size))
	}
	head = fmt.Appendf(make([]byte, 0, 256), "%s %s HTTP/1.1\r\n", verb, target)
	for name, values := range headers {
		head = append(append(append(append(head, name...), ": "...), values[0]...), "\r\n"...)
	}
	return verb, append(head, "\r\n"...), err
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
