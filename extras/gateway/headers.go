package gateway

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// passHeaders adds the trace context and the headers that the routes pass to the metadata, and notes the dropped ones.
func (c *call) passHeaders(r *http.Request, offer forward.Offer, s *Settings) {
	headers := r.Header.Clone()
	if r.Host != "" && (offer.Passes("host") && !offer.HasSite() || !namesGateway(r)) {
		headers.Set("Host", r.Host)
	}
	for _, name := range []string{"Traceparent", "Tracestate"} {
		value := strings.Join(headers[name], ", ")
		// Tracing must not make a call fail.
		if value != "" && len(value) <= protocol.MaxValue && utf8.ValidString(value) && !s.isSecret(value) {
			c.Metadata[strings.ToLower(name)] = value
		}
		delete(headers, name)
	}
	if s.isToken(authorization(r)) {
		delete(headers, "Authorization")
	}
	if s.isToken(r.Header.Get(gitlabToken)) {
		delete(headers, gitlabToken)
	}
	delete(headers, "Content-Type") // it belongs to the payload
	for name, values := range headers {
		key, value := strings.ToLower(name), strings.Join(values, ", ")
		switch {
		case forward.IsFraming(name) || isOption(name):
		case offer.Passes(key) && !s.isSecret(value):
			c.Metadata[forward.HeaderKey+key] = value
		case key == "host" && offer.IsSite(value): // the route sends it anyway
		case offer.Forwarded && !forward.IsIncidental(key) && !s.isSecret(name):
			c.dropped = append(c.dropped, name)
		}
	}
	slices.Sort(c.dropped)
}

// namesGateway reports whether the header Host is only the address that the caller has connected to, and not a site.
func namesGateway(r *http.Request) bool {
	host := url.URL{Host: r.Host}
	own := fmt.Sprint(r.Context().Value(http.LocalAddrContextKey))
	return strings.HasSuffix(own, ":"+host.Port()) || host.Hostname() == "localhost" || net.ParseIP(host.Hostname()) != nil
}
