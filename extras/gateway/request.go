package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// optionPrefix begins the query parameters and headers that are for the gateway. All other parameters belong to the application.
const optionPrefix = "starling-"

// call is a translated request.
type call struct {
	*starlingv1.MulticallRequest
	table, stream bool
	async         bool      // the caller gets the status 202 before the call
	waits         api.Waits // in the gateway
	hasServing    bool      // the caller has set the option
	dropped       []string  // names of the headers that no route passes
	isExact       bool      // the call fails if it has dropped a header that names pages
}

func newCall(r *http.Request, method string) *call {
	return &call{table: wantsTable(r), MulticallRequest: &starlingv1.MulticallRequest{
		Method: method, Metadata: map[string]string{forward.VerbKey: r.Method},
		Targets: &starlingv1.Selector{Tags: map[string]string{}, Labels: map[string]string{}},
	}}
}

// context returns the context of the call for a request. Purgers close the connection without waiting, and webhooks
// after some seconds. Neither sends its request again. Any other caller stops a rolling call in this way.
func (c *call) context(r *http.Request) context.Context {
	if c.GetRolling() == nil || c.async || isWebhook(r) {
		return context.WithoutCancel(r.Context())
	}
	return r.Context()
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
	"expect":       func(c *call, v string) error { return count(&c.Expect, v) },
	"batch":        func(c *call, v string) error { c.rolling().Batch = v; return nil },
	"pause":        func(c *call, v string) error { c.rolling().Pause = v; return nil },
	"max-failures": func(c *call, v string) error { return count(&c.rolling().MaxFailures, v) },
	"output":       func(c *call, v string) error { return choose(&c.table, v, "table", "json") },
	"stream":       func(c *call, v string) error { return choose(&c.stream, v, "true", "false") },
	"async":        func(c *call, v string) error { return choose(&c.async, v, "true", "false") },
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
// same escapes. It waits at most waitMax for the routes.
func (g *Gateway) translate(r *http.Request, s *Settings, waitMax time.Duration) (*call, *refusal) {
	if s.isSecret(r.RequestURI) {
		return nil, badRequest("the URL contains the token, which must not reach the applications; send it only in the header Authorization")
	}
	waited, refused := g.awaitRoutes(r, s, waitMax)
	if refused != nil {
		return nil, refused
	}
	path, query, hasQuery := strings.Cut(targetOf(r), "?")
	method, path, isDefault := g.methodOf(path, s)
	if method == "" {
		return nil, refusef(http.StatusNotFound, api.APIMethodUnknown,
			"the path must be /all/METHOD or /all/METHOD/PATH, unless gateway.default_method is set")
	}
	offer := g.offer(method)
	forwarded := offer.Forwarded
	switch {
	case !s.allows(method, forwarded) && len(s.Methods) == 0:
		return nil, refusef(http.StatusForbidden, api.NotAllowed, "no member forwards the method %.80q; add a route to `forward`, or list the method in gateway.methods", method)
	case !s.allows(method, forwarded):
		return nil, refusef(http.StatusForbidden, api.NotAllowed, "the method %.80q is not in gateway.methods", method)
	case !forwarded && r.Method != http.MethodPost:
		return nil, refusef(http.StatusMethodNotAllowed, api.BadRequest, "no member forwards the method %.80q, so the verb must be POST", method)
	}
	c := newCall(r, method)
	others, refused := c.readOptions(r.Header, query)
	if refused != nil {
		return nil, refused
	}
	// A node serves a route even while its application is down, so nodes without it belong to another service. But a pod
	// that lacks the route of its workload is a failure.
	if t := c.Targets; forwarded && !c.hasServing && t.GetWorkload() == "" && len(t.GetLabels()) == 0 {
		t.Handler, t.WholeWorkloads = method, true
	}
	if others != "" || hasQuery && query == "" { // for a cache, /a? is not /a
		path += "?" + others
	}
	if err := forward.CheckPath(path); err != nil {
		return nil, badRequest("%v", err)
	}
	if path != "" {
		c.Metadata[forward.PathKey] = path
	}
	if forwarded {
		c.Metadata[forward.ResponseKey] = "true"
		// A webhook purges no pages, although the header X-Event-Key of Bitbucket looks like it.
		c.isExact = (isDefault && !isWebhook(r)) || forward.NeedsHeaders(r.Method)
		c.fitTimes(offer)
	}
	c.waits.Add(api.WaitRoutes, "", waited)
	c.deduct(waited)
	c.passHeaders(r, offer, s)
	return c, nil
}

// targetOf returns the path and the query as they were sent. The client of a proxy sends a whole URL.
func targetOf(r *http.Request) string {
	if !r.URL.IsAbs() {
		return r.RequestURI
	}
	_, rest, _ := strings.Cut(r.RequestURI, "://")
	return "/" + strings.TrimPrefix(rest[strings.IndexAny(rest+"/", "/?"):], "/")
}

// methodOf returns the method for a path, or an empty string, and the path for the application.
func (g *Gateway) methodOf(path string, s *Settings) (method, rest string, isDefault bool) {
	if rest, ok := strings.CutPrefix(path, "/all/"); ok {
		end := strings.IndexByte(rest+"/", '/')
		method, _ = url.PathUnescape(rest[:end]) // an invalid one is empty
		// The application can have pages below /all/ too.
		if s.DefaultMethod == "" || g.offer(method).Forwarded || s.allows(method, false) {
			return method, rest[end:], false
		}
	}
	return s.DefaultMethod, path, true
}

func (g *Gateway) offer(method string) forward.Offer {
	return forward.OfferOf(g.calls.GroupsOf(method), method)
}

// fitTimes gives the call the timeout of its routes. If they check health, they also take over the pause of a rolling
// call, so that an instance that dies during the pause stops the call.
func (c *call) fitTimes(offer forward.Offer) {
	if c.Timeout == "" && offer.Timeout > 0 {
		c.Timeout = offer.CallTimeout().String()
	}
	// The call reports invalid values.
	timeout, _ := time.ParseDuration(c.Timeout)
	pause, _ := time.ParseDuration(c.GetRolling().GetPause())
	if offer.Watched && timeout > 0 && pause > 0 && pause <= rpc.MaxTimeout-timeout {
		c.Metadata[forward.WatchKey] = pause.String()
		c.Timeout, c.Rolling.Pause = (timeout + pause).String(), ""
	}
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
	if c.async && c.stream {
		return "", badRequest("%sasync and %[1]sstream exclude each other", optionPrefix)
	}
	return strings.Join(others, "&"), nil
}

// isOption is also true for starling_batch and starling.batch, so that they are refused and do not call all nodes at once.
func isOption(name string) bool {
	n := len(optionPrefix) - 1
	return len(name) > n && strings.EqualFold(name[:n], optionPrefix[:n]) && strings.Contains("-_.", name[n:n+1])
}

// readPayload reads the body of a request into its call. The caller must call release, also after a refusal.
func (g *Gateway) readPayload(r *http.Request, c *call) (release func(), _ *refusal) {
	limits := g.calls.Limits()
	budget := limits.Memory.User(g.uid)
	body, held, refused := readBody(r, limits.MessageMax, budget)
	c.Payload = forward.Pack(c.Metadata, &starlingv1.Payload{
		Body: &starlingv1.Payload_Data{Data: body}, ContentType: r.Header.Get("Content-Type"),
	})
	isForRoutes := c.Metadata[forward.ResponseKey] != ""
	if refused == nil && !isForRoutes && forward.IsPacked(c.Metadata) {
		refused = refusef(http.StatusRequestURITooLong, api.BadRequest, forward.WhyNotForHandlers)
	}
	return func() { budget.Give(held) }, refused
}

// readBody returns the body, and the bytes that it took from the budget, also with a refusal.
func readBody(r *http.Request, limit int, budget *memory.Budget) ([]byte, int, *refusal) {
	data, held, err := forward.ReadBody(r.Body, r.ContentLength, limit, budget.Begin)
	contentType := r.Header.Get("Content-Type")
	switch {
	case errors.Is(err, forward.ErrTooLarge):
		return nil, held, refusef(http.StatusRequestEntityTooLarge, api.PayloadTooLarge,
			"the body has more than %d bytes (api.message_max)", limit)
	case errors.Is(err, forward.ErrNoMemory):
		return nil, held, refusef(http.StatusServiceUnavailable, api.Overloaded, "%v: %v", err, budget)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, held, refusef(http.StatusRequestTimeout, api.TooSlow,
			"the request did not arrive within %v", TransferTime)
	case err != nil:
		return nil, held, badRequest("read the body: %v", err)
	case !utf8.ValidString(contentType):
		return nil, held, badRequest("the header Content-Type is not valid UTF-8")
	}
	return data, held, nil
}
