package kubernetes

import (
	"fmt"
	"net/http"
	"net/url"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

// route is the way to the API server. Errors name its proxy, because pods often get HTTPS_PROXY for other traffic, and
// such a proxy cannot reach the addresses of the cluster.
type route struct {
	proxy        func(*http.Request) (*url.URL, error)
	isConfigured bool // the kubeconfig has set proxy, so NO_PROXY has no effect
}

func routeOf(c *rest.Config) route {
	if c.Proxy != nil {
		return route{proxy: c.Proxy, isConfigured: true}
	}
	return route{proxy: utilnet.NewProxierWithNoProxyCIDR(http.ProxyFromEnvironment)}
}

// through returns the words for an error that name the proxy for a URL, or an empty string if there is no proxy.
func (r route) through(to *url.URL) string {
	proxy, _ := r.proxy(&http.Request{URL: to}) // the request itself reports an error
	if proxy == nil {
		return ""
	}
	name := proxy.Scheme + "://" + proxy.Host // the rest can hold credentials
	if r.isConfigured {
		return fmt.Sprintf(" through the proxy %s (proxy-url in the kubeconfig)", name)
	}
	return fmt.Sprintf(" through the proxy %s (set by HTTPS_PROXY; to bypass it, add %s to NO_PROXY)", name, to.Hostname())
}
