package kubernetes

import (
	"crypto/tls"
	"net/http"
	"sync"

	"k8s.io/client-go/rest"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

// authorityTransport reads the CA file before each request, because a pod can outlive the CA of its cluster. That is
// cheap: a watch lasts for minutes.
type authorityTransport struct {
	file  string
	build func(*tls.Config) *http.Transport

	mu      sync.Mutex // guards the rest
	config  *tls.Config
	current *http.Transport
}

// followAuthority returns a transport from build, which is replaced whenever the CA file has other certificates.
func followAuthority(c *rest.Config, first *tls.Config, build func(*tls.Config) *http.Transport) http.RoundTripper {
	if c.CAFile == "" || len(c.CAData) > 0 {
		return build(first)
	}
	return &authorityTransport{file: c.CAFile, build: build, config: first, current: build(first.Clone())}
}

// RoundTrip implements [http.RoundTripper].
func (t *authorityTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.reload()
	return t.WrappedRoundTripper().RoundTrip(r)
}

// reload keeps the previous certificates if the file is unusable, as it can be while it is written.
func (t *authorityTransport) reload() {
	roots, _, err := userfile.ReadAuthorities(t.file)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil || roots.Equal(t.config.RootCAs) {
		return
	}
	t.current.CloseIdleConnections()
	t.config.RootCAs = roots
	t.current = t.build(t.config.Clone())
}

// WrappedRoundTripper lets client-go close idle connections.
func (t *authorityTransport) WrappedRoundTripper() http.RoundTripper {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}
