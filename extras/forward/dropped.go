package forward

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// This file decides what it means that a route does not pass a header of the caller.

// IsFraming reports whether a header belongs to one connection, so that it is never passed.
func IsFraming(name string) bool { return slices.Contains(framing, http.CanonicalHeaderKey(name)) }

// standardVerbs have their subject in the path and the body.
var standardVerbs = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}

// NeedsHeaders reports whether a request with this verb fails if it loses a header that names pages. PURGE and
// BAN often have their subject there, and a cache responds with 200 also if it has purged nothing.
func NeedsHeaders(verb string) bool { return !slices.Contains(standardVerbs, verb) }

// incidental begins the names of the headers that HTTP libraries, proxies and tracers add on their own.
var incidental = []string{
	"accept", "user-agent", "cookie", "cache-control", "pragma", "referer", "sec-", "via", "forwarded", "proxy-",
	"x-forwarded-", "x-real-ip", "x-request-id", "x-scheme", "x-envoy-", "x-amzn-", "x-cloud-trace-", "l5d-",
	"x-b3-", "b3", "baggage", "sentry-trace", "x-datadog-", "newrelic", "x-hub-signature",
	"traceparent", "tracestate", "content-type", // these are passed in another way
}

// IsIncidental reports whether the loss of a header, whose name is in lower case, is not worth a report.
func IsIncidental(name string) bool {
	return IsFraming(name) || slices.ContainsFunc(incidental, func(p string) bool { return strings.HasPrefix(name, p) })
}

var (
	// pageWords are in the names of the headers with which purgers select pages, such as Host, Surrogate-Key, X-Ban-Url
	// and X-Magento-Tags-Pattern.
	pageWords = regexp.MustCompile(`purge|invalidat|cache|pattern|regex|^x-content-type$|` +
		`(tag|key|url|uri|path|prefix|host|domain|page|group)s?\b|\b(ban|pool|site|location)s?\b`)
	// transitWords show that such a header is a credential, or that a CDN, a proxy or a tracer has added it.
	transitWords = regexp.MustCompile(`\b(api|auth|token|secret|idempotency|subscription|client|remote|original|` +
		`replaced|rewrite|disguised|trace|baggage|uberctx|grpc|cf|cloudfront|fly|vercel|azure|ms|waws|amz|goog|` +
		`appengine|akamai)\b`)
)

// NamingPages returns the headers of a list that can select the pages that a cache purges. The loss of any other header
// is no failure, because there is no end to the headers that programs between a purger and a gateway add.
func NamingPages(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		words := strings.ReplaceAll(strings.ToLower(name), "_", "-")
		return !pageWords.MatchString(words) || transitWords.MatchString(words)
	})
}

// DescribeDropped returns the reason why a request that has lost these headers is no success.
func DescribeDropped(names []string) string {
	return fmt.Sprintf("the request was sent without the headers %.200s, so it may have had no effect; "+
		"add them to pass_headers of the route", strings.Join(names, ", "))
}
