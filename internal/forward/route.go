// Package forward serves methods by sending HTTP requests to the application on the same machine. Each route is an application of
// package rpc, so callers, rules, metrics and traces see an ordinary method.
//
// A caller chooses verb, path and headers in the metadata of its call, as far as the route allows. It never chooses the address. The
// package follows no redirect, uses no proxy, and never sends a request twice.
package forward

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/api/instances"
)

const (
	// RoutesMax is the maximum number of routes of a node. Each one is published as a method and a group.
	RoutesMax = 32
	// passedMax limits Route.PassHeaders, and passedBytes their names together. They are a part of the name of a group.
	passedMax   = 16
	passedBytes = 150
)

// A Route connects a method with an HTTP endpoint. config.Route describes the fields.
type Route struct {
	Method, URL, Socket string
	Require             string
	Verbs, PassHeaders  []string
	Subpaths            bool
	Headers             map[string]string
}

var (
	methodName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)
	// framing are the headers that decide where a request ends and what happens to its connection.
	framing = []string{"Connection", "Content-Length", "Expect", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}
)

// Check reports each mistake with the key of the configuration that has it. It repeats no URL and no header value, which can be secret.
func (r *Route) Check(report func(key, what string)) {
	if !methodName.MatchString(r.Method) || len(r.Method) > 80 || api.BuiltIn(r.Method) {
		report("method", fmt.Sprintf("must be a name such as cache.clear, not %.90q: at most 80 letters, digits, dots, hyphens and underscores, without %q at the start", r.Method, api.BuiltInPrefix))
	}
	if what := r.checkURL(); what != "" {
		report("url", what)
	}
	if !slices.Contains([]instances.Require{"", instances.RequireMembers, instances.RequireServing}, instances.Require(r.Require)) {
		report("require", fmt.Sprintf("must be members or serving, not %.40q", r.Require))
	}
	for _, verb := range r.Verbs {
		if !isToken(verb) || verb != strings.ToUpper(verb) || verb == http.MethodConnect || verb == http.MethodTrace {
			report("verbs", fmt.Sprintf("%.40q is not allowed; use an HTTP verb in capital letters, such as POST or PURGE, except CONNECT and TRACE", verb))
		}
	}
	checkName := func(key, name string) {
		if !isToken(name) {
			report(key, fmt.Sprintf("%.40q is not the name of a header", name))
		} else if slices.Contains(framing, http.CanonicalHeaderKey(name)) {
			report(key, "the sidecar sets the header "+name+" itself")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		if checkName("headers", name); !isFieldValue(r.Headers[name]) {
			report("headers", fmt.Sprintf("the value of %.40q contains a line break or another control character", name))
		}
	}
	for _, name := range r.PassHeaders {
		checkName("pass_headers", name)
	}
	if len(r.PassHeaders) > passedMax || len(strings.Join(r.PassHeaders, ",")) > passedBytes {
		report("pass_headers", fmt.Sprintf("the limit is %d headers, whose names have %d bytes together", passedMax, passedBytes))
	}
}

func (r *Route) checkURL() string {
	u, err := url.Parse(r.URL)
	if err != nil || u.Scheme != "http" || u.Hostname() == "" {
		return "must be a URL such as http://127.0.0.1:8080/reload; https is not supported"
	}
	ip, err := netip.ParseAddr(u.Hostname())
	port, wrongPort := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	switch {
	case r.Socket == "" && u.Hostname() != "localhost" && (err != nil || !ip.IsLoopback()):
		return fmt.Sprintf("the host must be 127.0.0.1, [::1] or localhost, not %.80q; for a unix socket, set socket", u.Hostname())
	case wrongPort != nil || port == 0:
		return "must have a port between 1 and 65535"
	case u.User != nil:
		return "must not contain a user or password; set the header Authorization in headers"
	case u.Fragment != "" || !isVisible(u.RequestURI()):
		return "must not contain spaces, # or other characters that need an escape such as %20"
	case r.Subpaths && u.RawQuery != "":
		return "must not contain a query if subpaths is true, because callers could override it"
	}
	return ""
}

// groups returns the groups in which a node publishes the route. They let each caller know the routes of all nodes.
func (r *Route) groups() []string {
	groups := []string{api.ForwardGroup + r.Method + ":" + strings.ToLower(strings.Join(r.PassHeaders, ","))}
	if r.Require == string(instances.RequireServing) {
		groups = append(groups, instances.ServingGroup+r.Method)
	}
	return groups
}

// ParseGroup reports whether a group stands for a route of the method, and returns the headers that the route passes.
func ParseGroup(group, method string) (headers []string, ok bool) {
	rest, ok := strings.CutPrefix(group, api.ForwardGroup)
	name, list, _ := strings.Cut(rest, ":")
	if !ok || name != method {
		return nil, false
	}
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' }), true
}

// endpoint is a route in the form that requests need. It is never changed.
type endpoint struct {
	Route
	network   string
	addresses []string // tried in this order
	target    string   // path and query of the URL
	headers   []header
}

// newEndpoint prepares a route that has passed Check.
func newEndpoint(r Route) (*endpoint, error) {
	u, err := url.Parse(r.URL)
	if err != nil {
		return nil, fmt.Errorf("the route %s has an invalid url", r.Method)
	}
	e := &endpoint{Route: r, network: "tcp", target: u.RequestURI(), headers: headersOf(r, u.Host)}
	switch port := cmp.Or(u.Port(), "80"); {
	case r.Socket != "":
		e.network, e.addresses = "unix", []string{r.Socket}
	case u.Hostname() == "localhost": // a name server could return any address
		e.addresses = []string{"127.0.0.1:" + port, "[::1]:" + port}
	default:
		e.addresses = []string{net.JoinHostPort(u.Hostname(), port)}
	}
	if len(r.Verbs) == 0 {
		e.Verbs = []string{http.MethodPost}
	}
	return e, nil
}

// isToken reports whether text can be a verb or the name of a header (RFC 9110, section 5.6.2).
func isToken(text string) bool {
	return text != "" && isVisible(text) && !strings.ContainsAny(text, `"(),/:;<=>?@[\]{}`)
}

func isVisible(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

func isFieldValue(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	return true
}
