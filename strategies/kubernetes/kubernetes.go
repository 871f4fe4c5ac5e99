// Package kubernetes watches the endpoint slices of a Service, or pods. The ServiceAccount needs a Role that allows get, list and
// watch; see docs/strategies/kubernetes.md. If the watch fails, the addresses found before are kept.
//
// The data flows through these parts: a watcher for each namespace keeps the objects of the API server, a converter makes
// candidates of them, and a reporter passes the candidates of all namespaces to the sink. In a large cluster, package delegate runs
// the watchers on a few nodes only. The package does not use the typed clientset of client-go, which would add 15 MB to the binary.
package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/disk"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/strategies/kubernetes/delegate"
)

// Kubernetes is the strategy.
type Kubernetes struct {
	cfg     Config
	relay   discovery.Relay // nil: this node always watches
	log     *slog.Logger
	refresh chan struct{} // capacity 1
	timeout time.Duration // after which a request without a response is reported; tests change it

	files      disk.Reader[*api] // only Run uses it
	loggedRole string            // the last missing Role that was logged; only Run uses it
}

// New returns the strategy. It reads no credentials before Run. If relay is nil, it watches the API server itself, whatever the
// size of the cluster.
func New(cfg Config, relay discovery.Relay, log *slog.Logger) (*Kubernetes, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("kubernetes: %w", err)
	}
	return &Kubernetes{cfg: cfg, relay: relay, log: log, refresh: make(chan struct{}, 1), timeout: requestTimeout}, nil
}

// Refresh reports all known pods again. It sends no request to the API server, because the pods are up to date while they are
// watched.
func (k *Kubernetes) Refresh() {
	idle.Wake(k.refresh)
}

// Describe returns the settings of the source and the permissions that it needs.
func (k *Kubernetes) Describe() discovery.Description {
	c := &k.cfg
	where := strings.Join(c.Namespaces, " ")
	where = cmp.Or(where, "that of the pod")
	return discovery.Description{
		Config: map[string]string{
			"resource": c.Resource, "services": strings.Join(c.Services, " "), "namespaces": where,
			"label_selector": c.LabelSelector, "field_selector": c.FieldSelector, "port": c.Port, "watchers": c.Watchers,
		},
		Rights: []string{strings.Join(verbs, ", ") + " " + c.Resource + " in namespaces: " + where},
	}
}

// Run reports pods until ctx ends. It returns an error if the configuration or the credentials cannot be used.
func (k *Kubernetes) Run(ctx context.Context, sink discovery.Sink) error {
	a, err := k.files.Read(ctx, "the credentials", requestTimeout, func() (*api, error) { return connect(&k.cfg) })
	if ctx.Err() != nil {
		return nil // its end was requested
	}
	if err != nil {
		return err
	}
	defer a.close()
	namespaces, err := k.namespaces(a)
	if err != nil {
		return err
	}
	client, err := a.client(resources[k.cfg.Resource])
	if err != nil {
		return err
	}
	resolvConf, _ := os.ReadFile("/etc/resolv.conf") // without the file, the usual domain is used
	addrs, _ := net.InterfaceAddrs()                 // without them, IPv4 is preferred
	convert := k.converter(string(resolvConf), addrs)
	r := newReporter(k, sink, namespaces, a.namespace)

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for i, ns := range namespaces {
		w := &watcher{cfg: &k.cfg, client: client, namespace: ns, convert: convert, timeout: k.timeout}
		run := w.run
		if k.relay != nil && k.cfg.GroupBy != revision { // other nodes can have another revision
			run = delegate.Watch{Relay: k.relay, Channel: k.channel(ns), Watchers: k.cfg.watchers(), Log: k.log, Run: w.run}.RunDelegated
		}
		wg.Go(func() { run(ctx, func(u delegate.Update) { r.send(ctx, i, u) }) })
	}
	r.run(ctx)
	return nil
}

// channel returns a name that is the same on all nodes that get the same pods from a namespace.
func (k *Kubernetes) channel(namespace string) string {
	c := k.cfg
	c.Kubeconfig, c.Context, c.ServiceAccount, c.QPS, c.Burst, c.Resync = "", "", "", 0, 0, 0
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%s %+v", namespace, c)
	if c.Resource == Pods { // watchers on channel 2 do not forward the labels of pods
		return fmt.Sprintf("kubernetes/3/%016x", h.Sum64())
	}
	return fmt.Sprintf("kubernetes/2/%016x", h.Sum64())
}

// namespaces returns the configured namespaces, or that of this pod.
func (k *Kubernetes) namespaces(a *api) ([]string, error) {
	switch {
	case len(k.cfg.Namespaces) > 0:
		return slices.Compact(slices.Sorted(slices.Values(k.cfg.Namespaces))), nil
	case a.namespace != "":
		return []string{a.namespace}, nil
	default:
		return nil, discovery.Classed(discovery.Misconfigured, "namespaces: required, because neither %s nor a kubeconfig contains the namespace of this sidecar", k.cfg.ServiceAccount+"/namespace")
	}
}

// converter returns the converter for a machine with this resolv.conf and these addresses.
func (k *Kubernetes) converter(resolvConf string, addrs []net.Addr) *converter {
	c := &converter{cfg: &k.cfg, domain: strings.TrimSuffix(k.cfg.ClusterDomain, ".")}
	c.prefer6 = k.cfg.Family == auto && onlyIPv6(addrs)
	if c.domain == auto {
		c.domain = clusterDomain(resolvConf)
	}
	return c
}

// clusterDomain returns the domain in the search list of a pod, such as "search shop.svc.cluster.local svc.cluster.local
// cluster.local".
func clusterDomain(resolvConf string) string {
	for line := range strings.Lines(resolvConf) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "search" {
			continue
		}
		for _, word := range words[1:] {
			if domain, ok := strings.CutPrefix(word, "svc."); ok && domain != "" {
				return strings.TrimSuffix(domain, ".")
			}
		}
	}
	return "cluster.local"
}

// onlyIPv6 reports whether a machine has IPv6 addresses and no IPv4 addresses.
func onlyIPv6(addrs []net.Addr) bool {
	has4, has6 := false, false
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			has4, has6 = has4 || p.Addr().Is4(), has6 || p.Addr().Is6()
		}
	}
	return has6 && !has4
}
