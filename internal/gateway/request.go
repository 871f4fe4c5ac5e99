package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/internal/forward"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// optionPrefix begins the query parameters and headers that are for the gateway. All other parameters belong to the application.
const optionPrefix = "starling-"

// call is a translated request.
type call struct {
	*starlingv1.MulticallRequest
	expect        uint32
	table, stream bool
	hasServing    bool // the caller has set the option
}

// options has the options by name. They have the names and the meaning of the flags of `starling multicall`.
var options = map[string]func(c *call, value string) error{
	"node": func(c *call, v string) error {
		c.Targets.Nodes = append(c.Targets.Nodes, strings.Split(v, ",")...)
		return nil
	},
	"tag":          func(c *call, v string) error { return pair(c.Targets.Tags, v) },
	"label":        func(c *call, v string) error { return pair(c.Targets.Labels, v) },
	"workload":     func(c *call, v string) error { c.Targets.Workload = v; return nil },
	"require":      func(c *call, v string) error { c.Targets.Require = v; return nil },
	"zone":         func(c *call, v string) error { c.Targets.Zone = v; return nil },
	"group":        func(c *call, v string) error { c.Targets.Group = v; return nil },
	"applications": func(c *call, v string) error { c.Targets.Applications = v; return nil },
	"sample":       func(c *call, v string) error { return count(&c.Targets.Sample, v) },
	"timeout":      func(c *call, v string) error { c.Timeout = v; return nil },
	"expect":       func(c *call, v string) error { return count(&c.expect, v) },
	"batch":        func(c *call, v string) error { c.rolling().Batch = v; return nil },
	"pause":        func(c *call, v string) error { c.rolling().Pause = v; return nil },
	"max-failures": func(c *call, v string) error { return count(&c.rolling().MaxFailures, v) },
	"output":       func(c *call, v string) error { return choose(&c.table, v, "table", "json") },
	"stream":       func(c *call, v string) error { return choose(&c.stream, v, "true", "false") },
	"serving": func(c *call, v string) error {
		c.Targets.Handler, c.hasServing = v, true
		if v == "*" {
			c.Targets.Handler = ""
		}
		return nil
	},
}

func (c *call) rolling() *starlingv1.Rolling {
	if c.Rolling == nil {
		c.Rolling = &starlingv1.Rolling{}
	}
	return c.Rolling
}

func pair(to map[string]string, text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok {
		return errors.New("write key=value")
	}
	to[key] = value
	return nil
}

func count(to *uint32, text string) error {
	n, err := strconv.ParseUint(text, 10, 31)
	if *to = uint32(n); err != nil || n == 0 {
		return errors.New("write a number greater than 0")
	}
	return nil
}

func choose(to *bool, text, yes, no string) error {
	if *to = text == yes; text != yes && text != no {
		return fmt.Errorf("write %s or %s", yes, no)
	}
	return nil
}

func badRequest(format string, args ...any) *refusal {
	return refusef(http.StatusBadRequest, api.BadRequest, format, args...)
}

// translate checks a request and returns its call without the payload. It uses the URL as it was sent, so that the application gets the
// same escapes.
func (g *Gateway) translate(r *http.Request, s *Settings, token string) (*call, *refusal) {
	path, query, _ := strings.Cut(r.RequestURI, "?")
	rest, ok := strings.CutPrefix(path, "/all/")
	end := strings.IndexByte(rest+"/", '/')
	method, err := url.PathUnescape(rest[:end])
	if !ok || err != nil || method == "" {
		return nil, refusef(http.StatusNotFound, api.APIMethodUnknown, "the path must be /all/METHOD or /all/METHOD/PATH")
	}
	if strings.Contains(r.RequestURI, token) {
		return nil, badRequest("the URL contains the token, which must not reach the applications; send it only in the header Authorization")
	}
	passed, forwarded := g.route(method)
	if !forwarded && s.allows(method, true) { // a node that this one has not reached may forward it
		if why := g.calls.Status().GetSnapshot().GetIncomplete(); why != "" {
			return nil, refusef(http.StatusServiceUnavailable, api.NotJoined, "it is not known which nodes forward the method %.80q: %s", method, why)
		}
	}
	switch {
	case !s.allows(method, forwarded) && len(s.Methods) == 0:
		return nil, refusef(http.StatusForbidden, api.NotAllowed, "no member forwards the method %.80q; add a route to `forward`, or list the method in gateway.methods", method)
	case !s.allows(method, forwarded):
		return nil, refusef(http.StatusForbidden, api.NotAllowed, "the method %.80q is not in gateway.methods", method)
	case !forwarded && r.Method != http.MethodPost:
		return nil, refusef(http.StatusMethodNotAllowed, api.BadRequest, "no member forwards the method %.80q, so the verb must be POST", method)
	}
	c := &call{table: wantsTable(r), MulticallRequest: &starlingv1.MulticallRequest{
		Method: method, Metadata: map[string]string{forward.VerbKey: r.Method},
		Targets: &starlingv1.Selector{Tags: map[string]string{}, Labels: map[string]string{}},
	}}
	query, refused := c.readOptions(r.Header, query)
	if refused != nil {
		return nil, refused
	}
	// A node serves a route even while its application is down, so nodes without it belong to another service. But a pod
	// that lacks the route of its workload is a failure.
	if t := c.Targets; forwarded && !c.hasServing && t.GetWorkload() == "" && len(t.GetLabels()) == 0 {
		t.Handler, t.WholeWorkloads = method, true
	}
	if refused := c.setPath(rest[end:], query); refused != nil {
		return nil, refused
	}
	return c, c.passHeaders(r, passed, token)
}

// route reports whether a member forwards the method, and returns the headers that the routes pass.
func (g *Gateway) route(method string) (passed []string, forwarded bool) {
	for _, group := range g.calls.GroupsOf(method) {
		if headers, ok := forward.ParseGroup(group, method); ok {
			passed, forwarded = append(passed, headers...), true
		}
	}
	return passed, forwarded
}

// readOptions applies the options, and returns the query without them.
func (c *call) readOptions(header http.Header, query string) (string, *refusal) {
	var given [][2]string
	for name, values := range header {
		for _, value := range values {
			given = append(given, [2]string{name, value})
		}
	}
	var others []string
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		if !isOption(name) {
			others = append(others, pair)
			continue
		}
		if plain, err := url.QueryUnescape(value); err == nil { // otherwise it is a share such as 25%
			value = plain
		}
		given = append(given, [2]string{name, value})
	}
	for _, o := range given {
		if !isOption(o[0]) {
			continue
		}
		name, value := strings.ToLower(o[0]), o[1]
		set := options[strings.TrimPrefix(name, optionPrefix)]
		if set == nil {
			return "", badRequest("unknown option %.40q; write %s and one of %s", name, optionPrefix, strings.Join(slices.Sorted(maps.Keys(options)), ", "))
		}
		if value == "" || !utf8.ValidString(value) { // an unset variable of a script must not select all nodes
			return "", badRequest("%s is empty or not valid UTF-8", name)
		}
		if err := set(c, value); err != nil {
			return "", badRequest("%s is %.40q; %v", name, value, err)
		}
	}
	return strings.Join(others, "&"), nil
}

// isOption is also true for starling_batch and starling.batch, so that they are refused and do not call all nodes at once.
func isOption(name string) bool {
	n := len(optionPrefix) - 1
	return len(name) > n && strings.EqualFold(name[:n], optionPrefix[:n]) && strings.Contains("-_.", name[n:n+1])
}

func (c *call) setPath(path, query string) *refusal {
	if query != "" {
		path += "?" + query
	}
	if len(path) > protocol.MaxValue {
		return refusef(http.StatusRequestURITooLong, api.BadRequest, "path and query have %d bytes; the maximum is %d", len(path), protocol.MaxValue)
	}
	if err := forward.CheckPath(path); err != nil {
		return badRequest("%v", err)
	}
	if path != "" {
		c.Metadata[forward.PathKey] = path
	}
	return nil
}

// passHeaders adds the listed headers and the trace context to the metadata, except those that have the token.
func (c *call) passHeaders(r *http.Request, passed []string, token string) *refusal {
	for _, name := range append(passed, "traceparent", "tracestate") {
		key, value := forward.HeaderKey+name, strings.Join(r.Header.Values(name), ", ")
		switch name {
		case "host":
			value = r.Host
		case "traceparent", "tracestate":
			if key = name; len(value) > protocol.MaxValue { // tracing must not make a call fail
				continue
			}
		}
		switch {
		case value == "" || name == "authorization" || strings.Contains(value, token):
		case len(value) > protocol.MaxValue || !utf8.ValidString(value):
			return refusef(http.StatusRequestHeaderFieldsTooLarge, api.BadRequest, "the header %s must be valid UTF-8 of at most %d bytes", name, protocol.MaxValue)
		default:
			c.Metadata[key] = value
		}
	}
	return nil
}

// readBody sets the payload. It returns the bytes that it took from the budget, also with a refusal.
func (c *call) readBody(r *http.Request, limit int, budget *memory.Budget) (int, *refusal) {
	data, held, err := forward.ReadBody(r.Body, r.ContentLength, limit, budget.Begin)
	contentType := r.Header.Get("Content-Type")
	switch {
	case errors.Is(err, forward.ErrTooLarge):
		return held, refusef(http.StatusRequestEntityTooLarge, api.PayloadTooLarge, "the body has more than %d bytes (api.message_max)", limit)
	case errors.Is(err, forward.ErrNoMemory):
		return held, refusef(http.StatusServiceUnavailable, api.Overloaded, "%v: %v", err, budget)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return held, refusef(http.StatusRequestTimeout, api.TooSlow, "the request did not arrive within %v", TransferTime)
	case err != nil || !utf8.ValidString(contentType):
		return held, badRequest("read the body: %v", cmp.Or(err, errors.New("the header Content-Type is not valid UTF-8")))
	}
	c.Payload = &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: data}, ContentType: contentType}
	return held, nil
}
