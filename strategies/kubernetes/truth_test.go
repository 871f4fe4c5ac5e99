package kubernetes

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/starlingmesh/starling/discovery"
)

// TestABrokenProxyIsAFailureUntilItWorksAgain covers the ways in which client-go ends a watch without an error.
func TestABrokenProxyIsAFailureUntilItWorksAgain(t *testing.T) {
	t.Parallel()
	for want, broken := range map[string]http.HandlerFunc{
		"no response from the API server at 127.0.0.1": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"each watch ends at once": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", runtime.ContentTypeProtobuf+";stream=watch")
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s := newServer(t)
			s.apply(sliceOf("cart-a", ip(1)))
			var down atomic.Bool
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if down.Load() {
					broken(w, r)
				} else {
					s.ServeHTTP(w, r)
				}
			}))
			t.Cleanup(proxy.Close)
			c := s.config(EndpointSlices)
			c.Kubeconfig = writeKubeconfig(t, "server: "+proxy.URL, "token: sesame")
			l := listen(t, mustNew(t, c, nil))
			l.waitFor("10.5.0.2:7827")
			down.Store(true)
			s.cut()
			l.waitForFailure(discovery.Unavailable, want)
			var complete int
			l.wait("the count", func() bool { complete = l.complete; return true })
			l.wait("a second failure", func() bool { return len(l.failures) > 1 })
			l.wait("no report of success between the failures", func() bool { return l.complete == complete })
			down.Store(false)
			l.wait("recovery", func() bool { return l.complete > complete })
			l.wantNoneLost()
		})
	}
}

func TestTheFirstFailureHasItsCause(t *testing.T) {
	closing := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(closing.Close)
	c := Default()
	c.Services, c.Kubeconfig = []string{"cart"}, writeKubeconfig(t, "server: "+closing.URL, "token: sesame")
	listen(t, mustNew(t, c, nil)).waitForFailure(discovery.Unavailable, "no response from the API server at "+closing.Listener.Addr().String())
}

// TestAPublishedPodIsReadyOnlyWhileItServes: with publishNotReadyAddresses, the condition ready is always true.
func TestAPublishedPodIsReadyOnlyWhileItServes(t *testing.T) {
	s := newServer(t)
	slice := sliceOf("cart-a", ip(1))
	var l *listener
	for _, serving := range []bool{false, true, false} {
		slice.Endpoints[0].Conditions.Serving = &serving
		if s.apply(slice); l == nil {
			l = listen(t, mustNew(t, s.config(EndpointSlices), nil))
		}
		l.wait("ready is the same as serving", func() bool { return l.known["uid-"+ip(1)].Ready == tri(serving) })
	}
}

func TestEveryNameOfKubernetesIsAccepted(t *testing.T) {
	for _, name := range []string{"3d-shop", "2024", "no", "1e3", "in"} {
		s := newServer(t)
		slice := sliceOf("a", ip(1))
		slice.Namespace, slice.Labels["kubernetes.io/service-name"] = name, name
		s.apply(slice)
		c := s.config(EndpointSlices)
		c.Services, c.Namespaces = []string{name}, []string{name}
		listen(t, mustNew(t, c, nil)).waitFor("10.5.0.2:7827")
	}
	if role := Role(Pods, []string{"2024"}, "no/1e3"); !strings.Contains(role, `namespace: "2024"}`) || !strings.Contains(role, `name: "1e3", namespace: "no"}`) {
		t.Errorf("the names in the Role are not strings:\n%s", role)
	}
}
