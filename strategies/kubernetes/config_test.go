package kubernetes

import (
	"net"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/discovery"
)

// configOf returns the defaults for the Service cart, with some keys in YAML.
func configOf(t *testing.T, keys string) Config {
	t.Helper()
	c := Default()
	c.Services = []string{"cart"}
	if err := yaml.Unmarshal([]byte("{"+keys+"}"), &c); err != nil {
		t.Fatal(err)
	}
	return c
}

const podsOfCart = "resource: pods, services: [], label_selector: app=cart"

func TestErrorsInTheConfigurationNameTheKey(t *testing.T) {
	tooMany := strings.Repeat("a,", listMax) + "a"
	for keys, want := range map[string]string{
		"services: []":                        "services: required",
		"services: [Cart]":                    "services[0]",
		"services: [" + tooMany + "]":         "services: must have at most 64",
		"namespaces: ['*', shop]":             "namespaces[0]",
		"port: 0":                             "port: must be between",
		"port: 65536":                         "port: must be between",
		"port: a_b":                           "port: must be a number or",
		"include: {ready: true}":              "include:",
		"cluster_domain: a_b":                 "cluster_domain",
		"group_by: revision":                  "group_by:",
		"watchers: 0":                         "watchers:",
		"watchers: 1025":                      "watchers:",
		"watchers: few":                       "watchers:",
		"context: x":                          "context:",
		"service_account: ''":                 "service_account:",
		"resync: 9s":                          "resync:",
		"label_selector: 'a in'":              "label_selector:",
		"field_selector: a":                   "field_selector:",
		"resource: pods, label_selector: a=b": "services: requires",
		"resource: pods, services: []":        "label_selector: required",
	} {
		if _, err := configOf(t, keys).Source(discovery.Sidecar{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", keys, err, want)
		}
	}
}

func TestEachFormOfAKeyIsAccepted(t *testing.T) {
	for _, keys := range []string{
		"namespaces: ['*']", "port: 65535", "cluster_domain: k8s.example.", "watchers: 1024", "resync: 0s",
		"context: x, kubeconfig: y, service_account: ''", "services: [], field_selector: a=b",
		podsOfCart + ", group_by: revision",
	} {
		if source, err := configOf(t, keys).Source(discovery.Sidecar{}); err != nil || !source.Watches {
			t.Errorf("%s: got %+v (%v), want a source that watches", keys, source, err)
		}
	}
}

func TestTheAPIServerSelectsTheServicesAndOmitsPodsThatHaveEnded(t *testing.T) {
	const services, running = "kubernetes.io/service-name in (cart)", "status.phase!=Succeeded,status.phase!=Failed"
	for keys, want := range map[string][2]string{
		"": {services, ""},
		"label_selector: a=b, field_selector: c=d": {"a=b," + services, "c=d"},
		podsOfCart:                           {"app=cart", running},
		podsOfCart + ", field_selector: c=d": {"app=cart", "c=d," + running},
	} {
		c := configOf(t, keys)
		if got := [2]string{c.labelSelector(), c.fieldSelector()}; got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}

func TestSidecarsShareAChannelIfTheyGetTheSamePods(t *testing.T) {
	channel := func(keys, namespace string) string { return mustNew(t, configOf(t, keys), nil).channel(namespace) }
	usual := channel("", "shop")

	if channel("kubeconfig: a, context: b, service_account: c, qps: 1, burst: 1, resync: 1h", "shop") != usual {
		t.Error("local settings change the channel")
	}
	if channel("", "pay") == usual || channel("port: 1", "shop") == usual {
		t.Error("sidecars with other pods or addresses have the same channel")
	}
	// Sidecars of the previous release use these channels too.
	if pods := channel(podsOfCart, "shop"); !strings.Contains(usual, "/2/") || !strings.Contains(pods, "/3/") {
		t.Errorf("the channels are %s and %s", usual, pods)
	}
}

func TestTheNamespacesDefaultToThatOfThePod(t *testing.T) {
	usual, named := mustNew(t, configOf(t, ""), nil), mustNew(t, configOf(t, "namespaces: [b, a, b]"), nil)

	if got, err := named.namespaces(&api{namespace: "shop"}); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %v (%v), want each configured one once", got, err)
	}
	_, err := usual.namespaces(&api{})
	wantText(t, err, "namespaces: required")
	for k, want := range map[*Kubernetes]string{usual: "that of the pod", named: "b a b"} {
		if got := k.Describe().Config["namespaces"]; got != want {
			t.Errorf("the description has %q, want %q", got, want)
		}
	}
}

func TestAutoPrefersIPv6OnlyOnAMachineWithoutIPv4(t *testing.T) {
	for _, c := range []struct {
		family, addrs string
		prefer6       bool
	}{
		{auto, "127.0.0.1 fd00::1 fe80::1", true},
		{auto, "10.0.0.1 fd00::1", false},
		{auto, "127.0.0.1 ::1", false},
		{auto, "fd00::1 10.0.0.1", false},
		{dual, "fd00::1", false},
	} {
		var addrs []net.Addr
		for a := range strings.FieldsSeq(c.addrs) {
			addrs = append(addrs, &net.IPNet{IP: net.ParseIP(a), Mask: net.CIDRMask(128, 128)})
		}
		if got := mustNew(t, configOf(t, "family: "+c.family), nil).converter("", addrs); got.prefer6 != c.prefer6 {
			t.Errorf("%+v: got %t", c, got.prefer6)
		}
	}
}

func TestAConfiguredClusterDomainWinsOverTheSearchList(t *testing.T) {
	for keys, want := range map[string]string{"": "found", "cluster_domain: set.": "set"} {
		if got := mustNew(t, configOf(t, keys), nil).converter("search svc.found", nil).domain; got != want {
			t.Errorf("%s: got %s, want %s", keys, got, want)
		}
	}
}
