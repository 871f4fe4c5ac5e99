package forward

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyTheHeadersOfPurgersNamePages(t *testing.T) {
	naming := strings.Fields(`Host X-Host X-Url X-Ban-Url X-Ban-Host X-Ban X-Purge-Method X-Purge-Regex xkey xkey-softpurge
		Key Surrogate-Key Cache-Tags X-Cache-Tags X-Tags X-Magento-Tags-Pattern X-Pool X-Invalidate-Pattern X-Content-Type
		X-VC-Purge-Key X-Location-Id X-LiteSpeed-Purge x_cache_tags X-Path X-Site`)
	others := strings.Fields(`CF-Ray CF-Connecting-IP CF-IPCountry CF-Visitor CF-Cache-Status CDN-Loop True-Client-IP
		X-Original-Forwarded-For X-Original-URI X-Original-Host X-Replaced-Path Fly-Request-Id X-Request-Start
		HTTP2-Settings uber-trace-id uberctx-key Postman-Token X-Amz-Cf-Id CloudFront-Viewer-Country X-Azure-Ref
		X-Vercel-Deployment-Url X-Correlation-Id Request-Id X-Api-Key Idempotency-Key Authorization Surrogate-Capability
		X-Varnish Elastic-Apm-Traceparent sw8 X-Dynatrace Priority Origin X-Requested-With X-Content-Type-Options`)
	if got := NamingPages(slices.Concat(naming, others)); !slices.Equal(got, naming) {
		t.Errorf("these name pages:\n%v\nwant:\n%v", got, naming)
	}
}
