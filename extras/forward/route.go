// Package forward serves methods by sending HTTP requests to the application on the same machine. Each route is an application of
// package rpc, so callers, rules, metrics and traces see an ordinary method.
//
// A caller chooses verb, path and headers in the metadata of its call, as far as the route allows. It never chooses the address. The
// package follows no redirect, uses no proxy, and sends each request that it gets only once.
//
// This package is not public API, and can change in any release.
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
	"time"

	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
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
	Require, Recover    string
	Verbs, PassHeaders  []string
	Subpaths, Repeat    bool
	Headers             map[string]string

	CAFile, PinnedFile, ServerName string
	Timeout, HealthyFor            time.Duration
	HealthURL                      string
	SuccessStatuses                []int
	ReturnHeaders                  []string

	List      string // the key of the configuration that has the route
	IsStandIn bool   // see StandIn
}

var (
	methodName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)
	// framing are the headers that decide where a request ends and what happens to its connection.
	framing = []string{"Connection", "Content-Length", "Expect", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}
)

// IsMethod reports whether a route can have a method of this name.
func IsMethod(name string) bool {
	return methodName.MatchString(name) && len(name) <= 80 && !api.BuiltIn(name)
}

// Check reports each mistake with the key of the configuration that has it. It repeats no URL and no header value, which can be secret.
func (r *Route) Check(report func(key, what string)) {
	if !IsMethod(r.Method) {
		report("method", fmt.Sprintf("must be a name such as cache.clear, not %.90q: at most 80 letters, digits, dots, hyphens and underscores, without %q at the start", r.Method, api.BuiltInPrefix))
	}
	if what := r.checkURL(r.URL, r.Subpaths); what != "" {
		report("url", what)
	}
	if !slices.Contains([]instances.Require{"", instances.RequireMembers, instances.RequireServing}, instances.Require(r.Require)) {
		report("require", fmt.Sprintf("must be members or serving, not %.40q", r.Require))
	}
	if r.Recover != "" && !IsMethod(r.Recover) {
		report("recover", fmt.Sprintf("must be the name of a method, such as flush, not %.90q", r.Recover))
	}
	r.checkRepeat(report)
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
	} else if len(r.Method) <= 80 && len(r.groups()[0]) > protocol.MaxName {
		report("pass_headers", `the names are too long for a route with this method, a timeout or recover; use "*"`)
	}
	r.checkOptions(report)
}

// checkRepeat refuses the repetitions that are unsafe.
func (r *Route) checkRepeat(report func(key, what string)) {
	switch {
	case !r.Repeat:
	case r.Recover == "":
		report("repeat", "needs recover, because kept requests are lost if their caller stops or reaches a limit")
	case r.Recover == r.Method:
		report("repeat", "must not be set on a route that is its own recovery: one such call makes up for all missed "+
			"ones, and old requests could undo a newer one")
	}
}

// checkOptions checks the keys for TLS, health and results.
func (r *Route) checkOptions(report func(key, what string)) {
	isSecure := func(address string) bool { return strings.HasPrefix(strings.ToLower(address), "https:") }
	if r.CAFile+r.PinnedFile+r.ServerName != "" && !isSecure(r.URL) && !isSecure(r.HealthURL) {
		report("url", "must begin with https if ca_file, pinned_certificate_file or server_name is set")
	}
	if !isFieldValue(r.ServerName) {
		report("server_name", "must not contain a line break or another control character")
	}
	if r.CAFile != "" && r.PinnedFile != "" {
		report("ca_file", "must not be set together with pinned_certificate_file")
	}
	if what := r.checkURL(r.HealthURL, false); what != "" && r.HealthURL != "" {
		report("health_url", what)
	}
	if r.HealthURL == "" && r.HealthyFor != 0 {
		report("healthy_for", "needs health_url")
	}
	if r.HealthURL != "" && cmp.Or(r.Timeout, healthTimeout) <= cmp.Or(r.HealthyFor, healthyForDefault)+reportTime {
		report("timeout", "must be longer than healthy_for, because it includes the health checks")
	}
	for _, status := range r.SuccessStatuses {
		if status < 200 || status > 599 {
			report("success_statuses", fmt.Sprintf("%d is not between 200 and 599", status))
		}
	}
	for _, name := range r.ReturnHeaders {
		if !isToken(name) {
			report("return_headers", fmt.Sprintf("%.40q is not the name of a header", name))
		}
	}
}

// ownHost is the host in a URL that stands for the addresses of this machine or pod, except loopback.
const ownHost = "self"

// interfaceAddrs is replaced in tests.
var interfaceAddrs = net.InterfaceAddrs

// addressesOf returns the IP addresses for the host of a URL, or none if the host is not this machine. It asks no name
// server, which could return any address.
func addressesOf(host string) (own []string) {
	if host == "localhost" {
		return []string{"127.0.0.1", "::1"}
	}
	ip, err := netip.ParseAddr(host)
	if err == nil && ip.IsLoopback() {
		return []string{host}
	}
	all, _ := interfaceAddrs() // without a list, no address is known to be local
	for _, a := range all {
		network, err := netip.ParsePrefix(a.String())
		if err == nil && (network.Addr() == ip || host == ownHost && network.Addr().IsGlobalUnicast()) {
			own = append(own, network.Addr().String())
		}
	}
	return own
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

func (r *Route) checkURL(address string, subpaths bool) string {
	u, err := url.Parse(address)
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" {
		return "must be a URL with http or https, such as http://127.0.0.1:8080/reload"
	}
	port, wrongPort := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	switch {
	case r.Socket == "" && u.Hostname() != ownHost && len(addressesOf(u.Hostname())) == 0:
		return fmt.Sprintf("the host must be localhost, self or an IP address of this machine, not %.80q; "+
			"for a unix socket, set socket", u.Hostname())
	case wrongPort != nil || port == 0:
		return "must have a port between 1 and 65535"
	case u.User != nil:
		return "must not contain a user or password; set the header Authorization in headers"
	case u.Fragment != "" || !isVisible(u.RequestURI()):
		return "must not contain spaces, # or other characters that need an escape such as %20"
	case subpaths && u.RawQuery != "":
		return "must not contain a query if subpaths is true, because callers could override it"
	}
	return ""
}

// site returns the default of the header Host if the URL has only an address. Servers select a site by that header.
func (r *Route) site() string {
	u, err := url.Parse(r.URL)
	if err != nil || r.Socket != "" && u.Hostname() != "localhost" && net.ParseIP(u.Hostname()) == nil {
		return "" // with a socket, the URL can have any name
	}
	if strings.Contains(r.ServerName, ":") && net.ParseIP(r.ServerName) != nil {
		return "[" + r.ServerName + "]"
	}
	return r.ServerName
}

// endpoint is a route in the form that requests need. It is never changed.
type endpoint struct {
	Route
	network    string
	addresses  []string // tried in this order; empty while the machine has no address for the host
	address    string   // the first of them, or else the host, for messages
	usesSelf   bool     // the URL or the health URL has the host self
	target     string   // path and query of the URL
	headers    []header
	serverName string    // empty without TLS
	health     *endpoint // nil without a health URL
	files      disk.Reread[tlsFiles]
}

// newEndpoint prepares a route that has passed Check.
func newEndpoint(r Route) (*endpoint, error) {
	if r.IsStandIn {
		return &endpoint{Route: r}, nil
	}
	u, err := url.Parse(r.URL)
	if err != nil {
		return nil, fmt.Errorf("the route %s has an invalid url", r.Method)
	}
	e := &endpoint{Route: r, network: "tcp", target: u.RequestURI()}
	if r.Socket != "" {
		e.network, e.addresses = "unix", []string{r.Socket}
	} else {
		for _, ip := range addressesOf(u.Hostname()) {
			e.addresses = append(e.addresses, net.JoinHostPort(ip, cmp.Or(u.Port(), defaultPorts[u.Scheme])))
		}
	}
	e.address = u.Host
	if len(e.addresses) > 0 {
		e.address = e.addresses[0]
	}
	if r.Socket == "" && u.Hostname() == ownHost {
		e.usesSelf = true
		u.Host = e.address
	}
	e.headers = headersOf(r, cmp.Or(r.site(), u.Host))
	if u.Scheme == "https" {
		e.serverName = cmp.Or(r.ServerName, u.Hostname())
	}
	if r.HealthURL != "" {
		check := r
		check.URL, check.HealthURL, check.Verbs = r.HealthURL, "", []string{http.MethodGet}
		e.health, err = newEndpoint(check)
		if err != nil {
			return nil, err
		}
		e.usesSelf = e.usesSelf || e.health.usesSelf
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
