package http

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/targets"
)

// Config contains the options of the source.
type Config struct {
	// URL to request. Redirects are followed only if scheme, host and port stay the same.
	URL string `yaml:"url" secret:"query" eg:"https://registry.example/v1/cart"`
	// Format of the response. list: addresses separated by spaces or line breaks. json and yaml: a list of addresses, or Prometheus
	// http_sd. auto selects the format by the Content-Type header (application/json or application/yaml), or for text/plain by the content.
	Format string `yaml:"format" oneof:"auto,json,yaml,list"`
	// Port for addresses in the response that have none.
	Port int `yaml:"port" range:"1..65535"`
	// Interval between requests. If the server supports ETag, an unchanged list is not transferred again.
	Refresh time.Duration `yaml:"refresh" range:"1s..1h"`
	// Timeout for a request, until the response is complete. The duration of the last DNS lookup of the server is added.
	Timeout time.Duration `yaml:"timeout" range:"100ms..1m"`
	// Whether the response lists all nodes. If true, an address that is missing from a later response is removed. Set it to
	// false if the response lists only some nodes.
	Complete bool `yaml:"complete"`
	// File with a bearer token for the Authorization header. It is read again before each request.
	TokenFile string `yaml:"token_file" eg:"/run/secrets/registry-token"`
	// User name for basic authentication. Requires password_file.
	Username string `yaml:"username" eg:"starling"`
	// File with the password for basic authentication. It is read again before each request.
	PasswordFile string `yaml:"password_file" eg:"/run/secrets/registry-password"`
	// Additional request headers. Their values are never logged. Take secret values from environment variables.
	Headers map[string]string `yaml:"headers" secret:"values" eg:"{X-Api-Key: '${REGISTRY_KEY}'}"`
	// PEM file with the certificate authorities that sign the certificate of the server. Defaults to the certificate
	// authorities of the operating system.
	CAFile string `yaml:"ca_file" eg:"/etc/ssl/registry-ca.pem"`
	// Name that the certificate of the server must contain. Defaults to the host in url.
	ServerName string `yaml:"server_name" eg:"registry.example"`
	// PEM file with a client certificate, if the server requires one. Requires key_file.
	CertificateFile string `yaml:"certificate_file" eg:"/etc/starling/registry.crt"`
	// PEM file with the private key that belongs to certificate_file.
	KeyFile string `yaml:"key_file" eg:"/etc/starling/registry.key"`
}

const headersMax = 32

// Default returns the defaults. URL has none.
func Default() Config {
	return Config{Format: targets.Auto, Port: discovery.DefaultPort, Refresh: 30 * time.Second, Timeout: 5 * time.Second, Complete: true}
}

// reserved are the headers that the configuration cannot set.
var reserved = []string{"Authorization", "If-None-Match", "If-Modified-Since", "Accept-Encoding", "Content-Length", "Connection", "Transfer-Encoding"}

// Validate implements [discovery.Options].
func (c Config) Validate() error {
	v := discovery.Validation{c.checkURL()}
	v.Check((c.Username == "") == (c.PasswordFile == ""), "username and password_file must be set together")
	v.Check(c.TokenFile == "" || c.Username == "", "token_file and username exclude each other; set only one of them")
	v.Check((c.CertificateFile == "") == (c.KeyFile == ""), "certificate_file and key_file must be set together")
	v.Check(len(c.Headers) <= headersMax, "headers: must have at most %d entries, not %d", headersMax, len(c.Headers))
	for name, value := range c.Headers {
		v.Check(validHeader(name, value), "headers: %q is not a valid header name, or its value contains control characters", name)
		v.Check(!slices.Contains(reserved, http.CanonicalHeaderKey(name)), "headers: %s cannot be set here; use token_file or username for credentials", name)
	}
	return v.Err()
}

func (c Config) checkURL() error {
	u, err := url.Parse(c.URL)
	switch {
	case c.URL == "":
		return errors.New("url: required")
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("url: must begin with http:// or https:// and contain a host") // without the URL, which can contain a secret
	case u.User != nil:
		return errors.New("url: must not contain a user or a password; use username and password_file")
	default:
		return nil
	}
}

// validHeader reports whether name is a token (RFC 9110, section 5.6.2) and value has no control characters.
func validHeader(name, value string) bool {
	isToken := name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && !strings.ContainsRune("!#$%&'*+-.^_`|~", r)
	})
	return isToken && !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f })
}

// Source implements [discovery.Options].
func (c Config) Source(discovery.Sidecar) (discovery.Source, error) {
	h, err := New(c, nil)
	if err != nil {
		return discovery.Source{}, err
	}
	return discovery.Source{
		Strategy: h, SelfOptional: !c.Complete, Costly: true, Refresh: h.Refresh, Describe: h.Describe,
	}, nil
}
