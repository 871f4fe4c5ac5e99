package kubernetes

import (
	"maps"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/starlingmesh/starling/discovery"
)

// listOf returns the addresses of the pods in objects, and the skipped pods with the reason.
func listOf(c Config, objects ...runtime.Object) string {
	w := &watcher{cfg: &c, convert: &converter{cfg: &c, domain: "cluster.local"}, objects: map[string][]pod{}}
	for _, o := range objects {
		w.objects[w.convert.name(o, accessor(o))] = w.convert.pods(o)
	}
	sink := &listener{news: make(chan struct{}, 1), known: map[string]discovery.Candidate{}}
	r := newReporter(&Kubernetes{cfg: c}, sink, []string{"shop"}, "shop")
	r.ownName = "cart-0"
	u := w.update(nil)
	r.latest[0] = &u
	r.reportAll()
	var words []string
	for _, key := range slices.Sorted(maps.Keys(sink.known)) {
		words = append(words, strings.Join(sink.known[key].Addrs, "+"))
	}
	for _, s := range sink.skipped {
		words = append(words, "("+s.What+": "+s.Why+")")
	}
	return strings.Join(words, " ")
}

func TestConversion(t *testing.T) {
	cond := func(s *discoveryv1.EndpointSlice, ready, serving, ending *bool) *discoveryv1.EndpointSlice {
		s.Endpoints[0].Conditions = discoveryv1.EndpointConditions{Ready: ready, Serving: serving, Terminating: ending}
		return s
	}
	twin := func(s, of *discoveryv1.EndpointSlice) *discoveryv1.EndpointSlice {
		s.Endpoints[0].TargetRef = of.Endpoints[0].TargetRef
		return s
	}
	bare := func(s *discoveryv1.EndpointSlice) *discoveryv1.EndpointSlice {
		s.Endpoints[0].TargetRef = nil
		return s
	}
	phase := func(p *corev1.Pod, phase corev1.PodPhase) *corev1.Pod { p.Status.Phase = phase; return p }
	four := sliceOf("a", "10.5.0.1")
	fqdn := bare(sliceOf("a", "10.5.0.1"))
	fqdn.AddressType, fqdn.Endpoints[0].Addresses = discoveryv1.AddressTypeFQDN, []string{"db.example"}
	six := twin(sliceOf("b", "fd00::1"), four)
	for _, tt := range []struct {
		name string
		set  func(*Config)
		objs []runtime.Object
		want string
	}{
		{"nil ready is ready", func(c *Config) { c.Include[notReady] = false }, []runtime.Object{cond(sliceOf("a", "10.5.0.1"), nil, nil, nil)}, "10.5.0.1:7827"},
		{"ready and not serving", func(c *Config) { c.Include[notReady] = false }, []runtime.Object{cond(sliceOf("a", "10.5.0.1"), new(true), new(false), nil)}, "(shop/cart-10.5.0.1: the pod is not ready)"},
		{"published although terminating", nil, []runtime.Object{cond(sliceOf("a", "10.5.0.1"), new(true), new(true), new(true))}, "(shop/cart-10.5.0.1: the pod is terminating)"},
		{"terminating included", func(c *Config) { c.Include[terminating] = true }, []runtime.Object{cond(sliceOf("a", "10.5.0.1"), new(true), new(true), new(true))}, "10.5.0.1:7827"},
		{"in two slices at once", nil, []runtime.Object{sliceOf("a", "10.5.0.1"), sliceOf("b", "10.5.0.1", "10.5.0.2")}, "10.5.0.1:7827 10.5.0.2:7827"},
		{"both families", nil, []runtime.Object{six, four}, "10.5.0.1:7827+[fd00::1]:7827"},
		{"one family", func(c *Config) { c.Family = ipv6 }, []runtime.Object{six, four}, "[fd00::1]:7827"},
		{"wrong family", func(c *Config) { c.Family = ipv6 }, []runtime.Object{four}, "(shop/cart-10.5.0.1: the pod has no ipv6 address)"},
		{"endpoint without a pod", nil, []runtime.Object{bare(sliceOf("a", "10.5.0.1"))}, "10.5.0.1:7827"},
		{"no such port", func(c *Config) { c.Port = "other" }, []runtime.Object{four}, "(shop/cart-10.5.0.1: the Service cart has no TCP port named other)"},
		{"a port by number", func(c *Config) { c.Port = "7000" }, []runtime.Object{four}, "10.5.0.1:7000"},
		{"DNS name of the pod", func(c *Config) { c.Address = hostname }, []runtime.Object{four}, "cart-0.cart.shop.svc.cluster.local:7827"},
		{"DNS name of the address", func(c *Config) { c.Address = podDNS }, []runtime.Object{six, four}, "10-5-0-1.shop.pod.cluster.local:7827+fd00--1.shop.pod.cluster.local:7827"},
		{"DNS names", nil, []runtime.Object{fqdn}, "(db.example: the endpoint is a DNS name; use a source of kind dns for it)"},
		{"pods that have ended", nil, []runtime.Object{phase(podAt("a", "10.5.0.1"), corev1.PodFailed), phase(podAt("b", "10.5.0.2"), corev1.PodSucceeded)}, ""},
		{"a pod without an address", nil, []runtime.Object{podAt("a")}, ""},
		{"a pod of both families", nil, []runtime.Object{podAt("a", "fd00::1", "10.5.0.1")}, "10.5.0.1:7827+[fd00::1]:7827"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := Default()
			c.Port = "starling"
			if tt.set != nil {
				tt.set(&c)
			}
			if got := listOf(c, tt.objs...); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestOnlyPodsOfTheSameRevisionAreUsed(t *testing.T) {
	c := Default()
	c.Resource, c.GroupBy, c.Port = Pods, revision, "starling"
	other := podAt("cart-2", "10.5.0.3")
	other.Labels[labelReplicaSet] = "v2"
	got := listOf(c, podAt("cart-0", "10.5.0.1"), podAt("cart-1", "10.5.0.2"), other)
	if want := `10.5.0.1:7827 10.5.0.2:7827 (shop/cart-2: the pod has revision "v2", the local pod has "v1")`; got != want {
		t.Errorf("got %s", got)
	}
}

func TestAPodInAnOldSliceStaysTerminating(t *testing.T) {
	c := Default()
	c.Port = "starling"
	old := sliceOf("b", "10.5.0.1")
	s := sliceOf("a", "10.5.0.1")
	s.Endpoints[0].Conditions.Terminating = new(true)
	if got, want := listOf(c, s, old), "(shop/cart-10.5.0.1: the pod is terminating)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInvalidCredentialsAreExplained(t *testing.T) {
	for _, tt := range []struct{ cluster, want string }{
		{"server: 'https://10.0.0.1', insecure-skip-tls-verify: true", "is not supported"},
		{"server: 'http://10.0.0.1'", "must use https"},
	} {
		c := Default()
		c.Kubeconfig = writeKubeconfig(t, tt.cluster, "token: t")
		if _, err := connect(&c); err == nil || !strings.Contains(err.Error(), tt.want) || discovery.ClassOf(err) != discovery.Misconfigured {
			t.Errorf("%s: %v", tt.cluster, err)
		}
	}
	c := Default()
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if _, err := connect(&c); err == nil || !strings.Contains(err.Error(), "does not run in a pod") {
		t.Errorf("outside of a pod: %v", err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
	t.Setenv("KUBERNETES_SERVICE_PORT", "443")
	c.ServiceAccount = t.TempDir()
	if _, err := connect(&c); err == nil || !strings.Contains(err.Error(), "automountServiceAccountToken") {
		t.Errorf("without a ServiceAccount: %v", err)
	}
}

func TestTheClusterDomainIsReadFromTheSearchList(t *testing.T) {
	for text, want := range map[string]string{
		"search shop.svc.k8s.example svc.k8s.example k8s.example\nnameserver 10.0.0.1\n": "k8s.example",
		"nameserver 10.0.0.1\n": "cluster.local",

		"\n# search svc.old\nsearch svc. svc.new.\n": "new",
	} {
		if got := clusterDomain(text); got != want {
			t.Errorf("%q: %s", text, got)
		}
	}
}
