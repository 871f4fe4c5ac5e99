package config

import (
	"fmt"
	"strings"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/forward"
)

// Route serves a method with an HTTP endpoint.
type Route struct {
	// Name of the method that callers use. Required.
	Method string `yaml:"method" eg:"cache.clear"`
	// URL of the endpoint. Required. The host must be 127.0.0.1, [::1] or localhost, unless socket is set.
	URL string `yaml:"url" secret:"url" eg:"http://127.0.0.1:8080/cache/clear"`
	// Path of a unix socket on which the application listens. The host in url is then only the header Host.
	Socket string `yaml:"socket" eg:"/run/app/http.sock"`
	// HTTP verbs that callers can choose. The first one is the default. Without a list, the verb is POST.
	Verbs []string `yaml:"verbs" eg:"[PURGE, BAN]"`
	// Allows callers to append a path and a query to url, at most 1,024 bytes.
	Subpaths bool `yaml:"subpaths"`
	// Headers that the sidecar adds to each request. A value can come from a file (file:/path).
	Headers map[string]Secret `yaml:"headers" secret:"values" eg:"{X-Api-Key: \"file:/run/secrets/api-key\"}"`
	// Headers that callers can set. The sidecar drops all others, except Content-Type and the trace context.
	PassHeaders []string `yaml:"pass_headers" eg:"[Host]"`
	// Which instances must succeed if a caller does not choose. members, the default: also the members that start or
	// terminate. serving: only the instances that serve users.
	Require string `yaml:"require" eg:"serving"`
}

// Gateway configures the port for callers without a sidecar.
type Gateway struct {
	// Address (host:port) on which the gateway listens. If empty, there is no gateway.
	Listen string `yaml:"listen" eg:":7829"`
	// Token that callers send in the header `Authorization: Bearer TOKEN`, at least 16 characters. Required. Changes need no restart.
	Token Secret `yaml:"token" eg:"file:/run/secrets/gateway-token"`
	// Second valid token, for the time in which callers change to a new one. If its file is empty or missing, there is none.
	AcceptToken Secret `yaml:"accept_token" eg:"file:/run/secrets/old-gateway-token"`
	// Methods that callers can reach. A * at the end matches any rest. Defaults to the methods that a member forwards. For
	// api.rules, the caller is the user of the sidecar. Changes need no restart.
	Methods []string `yaml:"methods" eg:"[cache.*]"`
	// PEM file with a certificate for TLS. The sidecar reloads it when it changes. Without it, the token is sent unencrypted.
	CertificateFile string `yaml:"certificate_file" eg:"/etc/starling/gateway.crt"`
	// PEM file with the private key that belongs to certificate_file.
	KeyFile string `yaml:"key_file" eg:"/etc/starling/gateway.key"`
}

// envForwardFile is the default of forward_file. The Helm chart uses it, because older sidecars read the same configuration file.
const envForwardFile = "STARLING_FORWARD_FILE"

// tokenMin is the minimum length of a token. The gateway does not limit how often a client can guess.
const tokenMin = 16

// Routes returns the routes with their secrets.
func (c *Config) Routes() []forward.Route {
	var routes []forward.Route
	for _, r := range c.Forward {
		routes = append(routes, r.reveal())
	}
	return routes
}

func (r *Route) reveal() forward.Route {
	headers := map[string]string{}
	for name, value := range r.Headers {
		headers[name] = value.Reveal()
	}
	return forward.Route{
		Method: r.Method, URL: r.URL, Socket: r.Socket, Verbs: r.Verbs, Subpaths: r.Subpaths, Headers: headers, PassHeaders: r.PassHeaders,
		Require: r.Require,
	}
}

func (g *Gateway) validate(v *validation) {
	if g.Listen == "" {
		return
	}
	v.address("gateway.listen", g.Listen, true)
	token := func(key string, s Secret) {
		if len(s) < tokenMin || strings.ContainsFunc(s.Reveal(), func(r rune) bool { return r <= ' ' || r > '~' }) {
			v.add(key, "must have at least %d ASCII characters and no spaces; create one with `openssl rand -hex 32`", tokenMin)
		}
	}
	if token("gateway.token", g.Token); g.AcceptToken != "" {
		token("gateway.accept_token", g.AcceptToken)
	}
	if (g.CertificateFile == "") != (g.KeyFile == "") {
		v.add("gateway", "certificate_file and key_file must be set together")
	}
	for i, method := range g.Methods {
		if wrong := api.CheckName(method); wrong != "" {
			v.add(fmt.Sprintf("gateway.methods[%d]", i), "%.40q %s", method, wrong)
		}
	}
}
