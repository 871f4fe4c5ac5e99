package gateway

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/api"
)

// unverifiedBytes limits the bodies that are read to check a signature. They have their own budget, so that callers
// without a token cannot take the memory of applications.
const unverifiedBytes = 20 << 20

// checkCaller returns nil if the caller may use the gateway.
func (g *Gateway) checkCaller(out *response, r *http.Request, s *Settings) *refusal {
	if s.admits(r) {
		return nil
	}
	isSigned, refused := g.isSigned(r, s)
	if isSigned || refused != nil {
		return refused
	}
	out.Header()["Www-Authenticate"] = []string{"Bearer", `Basic realm="starling"`}
	return refusef(http.StatusUnauthorized, api.NotAllowed, "the token is missing or wrong; "+
		"send the header `Authorization: Bearer TOKEN` with the value of gateway.token")
}

// admits reports whether a request has a token in a header, or comes from a trusted network.
func (s *Settings) admits(r *http.Request) bool {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // no network contains an invalid address
	isTrusted := slices.ContainsFunc(s.Networks, func(n netip.Prefix) bool { return n.Contains(from.Addr().Unmap()) })
	return isTrusted || s.isToken(authorization(r)) || s.isToken(r.Header.Get(gitlabToken))
}

// authorization returns the bearer token, or the password of Basic authentication, or the user if that has no password.
func authorization(r *http.Request) string {
	if user, password, ok := r.BasicAuth(); ok {
		return cmp.Or(password, user)
	}
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(given)
}

// isToken reports whether a token is valid. The time depends neither on the content nor on the length of a valid one.
func (s *Settings) isToken(given string) bool {
	sum, matches := sha256.Sum256([]byte(given)), 0
	for _, token := range s.Tokens {
		want := sha256.Sum256([]byte(token))
		matches |= subtle.ConstantTimeCompare(sum[:], want[:])
	}
	return matches == 1 && given != ""
}

// isSecret reports whether text contains a token. It compares in constant time, because an admitted caller may not know
// the tokens.
func (s *Settings) isSecret(text string) bool {
	data, matches := []byte(text), 0
	for _, token := range s.Tokens {
		want := []byte(token)
		for i := 0; token != "" && i+len(want) <= len(data); i++ {
			matches |= subtle.ConstantTimeCompare(data[i:i+len(want)], want)
		}
	}
	return matches == 1
}

// isSigned reports whether the body has the signature of a webhook whose secret is a token. The body can then be read
// again.
func (g *Gateway) isSigned(r *http.Request, s *Settings) (bool, *refusal) {
	if !hasAny(r.Header, signatureHeaders) {
		return false, nil
	}
	body, held, refused := readBody(r, g.calls.Limits().MessageMax, g.unverified)
	defer g.unverified.Give(held)
	if refused != nil {
		return false, refused
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return slices.ContainsFunc(s.Tokens, func(token string) bool {
		return token != "" && hasSignature(time.Now(), r.Header, body, token)
	}), nil
}
