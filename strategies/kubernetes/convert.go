package kubernetes

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/starlingmesh/starling/discovery"
)

// Labels of pods with the revision: the hash of the ReplicaSet, or that of a StatefulSet or DaemonSet.
const (
	labelReplicaSet = "pod-template-hash"
	labelController = "controller-revision-hash"
)

// pod is a candidate, or the reason why the pod is not one.
type pod struct {
	discovery.Candidate

	why string
}

// details is what an object of the API server contains about one pod.
type details struct {
	uid, name, namespace, service, hostname, node, zone, revision string

	labels map[string]string // endpoint slices do not have them

	ips  []string
	port int32 // 0: there is no port with the configured name

	ready, serving, terminating bool
}

// converter converts endpoint slices and pods to candidates.
type converter struct {
	cfg     *Config
	domain  string // DNS domain of the Kubernetes cluster
	prefer6 bool   // IPv6 addresses come first
}

// name returns a name that identifies an object. Endpoint slices with the preferred IP version are first in alphabetical order.
func (c *converter) name(o runtime.Object, m metav1.Object) string {
	name := m.GetNamespace() + "/" + m.GetName()
	if s, ok := o.(*discoveryv1.EndpointSlice); ok && (s.AddressType == discoveryv1.AddressTypeIPv6) != c.prefer6 {
		return "~" + name // after all letters
	}
	return name
}

// pods returns the pods in an object.
func (c *converter) pods(o runtime.Object) []pod {
	switch o := o.(type) {
	case *discoveryv1.EndpointSlice:
		return c.slicePods(o)
	case *corev1.Pod:
		return c.podPods(o)
	default:
		panic(fmt.Sprintf("kubernetes: unexpected object %T", o))
	}
}

func (c *converter) slicePods(s *discoveryv1.EndpointSlice) []pod {
	port := c.cfg.port()
	for _, p := range s.Ports {
		if port == 0 && ptr.Deref(p.Name, "") == c.cfg.Port && ptr.Deref(p.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP {
			port = ptr.Deref(p.Port, 0)
		}
	}
	pods := make([]pod, 0, len(s.Endpoints))
	for i := range s.Endpoints {
		e := &s.Endpoints[i]
		if s.AddressType == discoveryv1.AddressTypeFQDN && len(e.Addresses) > 0 {
			pods = append(pods, pod{discovery.Candidate{Key: e.Addresses[0]}, "the endpoint is a DNS name; use a source of kind dns for it"})
			continue
		}
		// ready can be true for a terminating pod (publishNotReadyAddresses); serving is not. The defaults are those of the API.
		ready := ptr.Deref(e.Conditions.Ready, true)
		d := details{
			namespace: s.Namespace, service: s.Labels[discoveryv1.LabelServiceName], ips: e.Addresses, port: port,
			hostname: ptr.Deref(e.Hostname, ""), node: ptr.Deref(e.NodeName, ""), zone: ptr.Deref(e.Zone, ""),
			ready: ready, serving: ptr.Deref(e.Conditions.Serving, ready), terminating: ptr.Deref(e.Conditions.Terminating, false),
		}
		if e.TargetRef != nil && e.TargetRef.Kind == "Pod" {
			d.uid, d.name = string(e.TargetRef.UID), e.TargetRef.Name
		}
		pods = c.add(pods, &d)
	}
	return pods
}

func (c *converter) podPods(p *corev1.Pod) []pod {
	if p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed {
		return nil
	}
	ready := slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
	d := details{
		uid: string(p.UID), name: p.Name, namespace: p.Namespace, service: p.Spec.Subdomain, hostname: p.Spec.Hostname,
		node: p.Spec.NodeName, zone: p.Labels[corev1.LabelTopologyZone], revision: cmp.Or(p.Labels[labelReplicaSet], p.Labels[labelController]),
		port: c.cfg.port(), ready: ready, serving: ready, terminating: p.DeletionTimestamp != nil, labels: p.Labels,
	}
	for _, ip := range p.Status.PodIPs {
		d.ips = append(d.ips, ip.IP)
	}
	for _, container := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) { // a sidecar can be an init container
		for _, port := range container.Ports {
			if d.port == 0 && port.Name == c.cfg.Port && cmp.Or(port.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP {
				d.port = port.ContainerPort
			}
		}
	}
	return c.add(nil, &d)
}

// add adds a pod to the list, unless it has no IP address yet.
func (c *converter) add(pods []pod, d *details) []pod {
	var ips, usable []netip.Addr
	for _, s := range d.ips {
		if ip, err := netip.ParseAddr(s); err == nil {
			ips = append(ips, ip.Unmap())
		}
	}
	if len(ips) == 0 {
		return pods
	}
	for _, is6 := range []bool{c.prefer6, !c.prefer6} {
		for _, ip := range ips {
			if ip.Is6() == is6 && c.cfg.uses(is6) {
				usable = append(usable, ip)
			}
		}
	}
	p := pod{
		Key: d.uid, Host: d.name, Ready: tri(d.ready), Serving: tri(d.serving), Terminating: tri(d.terminating), Labels: map[string]string{},
		PodLabels: d.labels}
	if p.Key == "" { // an endpoint that is not a pod
		p.Key = netip.AddrPortFrom(ips[0], uint16(d.port)).String()
	}
	for name, value := range map[string]string{
		discovery.LabelZone: d.zone, "node": d.node, "namespace": d.namespace, "service": d.service, revision: d.revision,
	} {
		if value != "" {
			p.Labels[name] = value
		}
	}
	switch {
	case d.port == 0 && c.cfg.Resource == Pods:
		p.why = "no container of the pod has a TCP port named " + c.cfg.Port
	case d.port == 0:
		p.why = "the Service " + d.service + " has no TCP port named " + c.cfg.Port
	case len(usable) == 0:
		p.why = "the pod has no " + c.cfg.Family + " address"
	default:
		c.setAddrs(&p, d, usable)
	}
	return append(pods, p)
}

// setAddrs sets the addresses of a pod in the configured form.
func (c *converter) setAddrs(p *pod, d *details, ips []netip.Addr) {
	port := strconv.Itoa(int(d.port))
	if c.cfg.Address == hostname {
		if d.hostname == "" || d.service == "" {
			p.why = "the pod has no DNS name; only the pods of a StatefulSet with a headless Service have one"
			return
		}
		p.Host = strings.Join([]string{d.hostname, d.service, d.namespace, "svc", c.domain}, ".")
		p.Addrs = []string{net.JoinHostPort(p.Host, port)}
		return
	}
	for _, ip := range ips {
		host := ip.String()
		if c.cfg.Address == podDNS {
			host = strings.Join([]string{strings.NewReplacer(".", "-", ":", "-").Replace(host), d.namespace, "pod", c.domain}, ".")
		}
		p.Addrs = append(p.Addrs, net.JoinHostPort(host, port))
	}
}

func tri(b bool) discovery.Tri {
	if b {
		return discovery.Yes
	}
	return discovery.No
}

// merge combines what two objects contain about the same pod. One of them can be older: a pod stays ready, and stays terminating.
func merge(a, b pod) pod {
	if a.why != "" {
		a, b = b, a
	}
	for _, addr := range b.Addrs {
		if !slices.Contains(a.Addrs, addr) {
			a.Addrs = append(slices.Clip(a.Addrs), addr)
		}
	}
	either := func(x, y discovery.Tri) discovery.Tri { return tri(x == discovery.Yes || y == discovery.Yes) }
	a.Ready, a.Serving, a.Terminating = either(a.Ready, b.Ready), either(a.Serving, b.Serving), either(a.Terminating, b.Terminating)
	return a
}

func skipped(c *discovery.Candidate, why string) discovery.Skipped {
	if c.Host == "" {
		return discovery.Skipped{What: c.Key, Why: why}
	}
	return discovery.Skipped{What: c.Labels["namespace"] + "/" + c.Host, Why: why}
}
