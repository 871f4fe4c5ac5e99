package charttest

import (
	"fmt"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	proxyName = "istio-proxy"
	// proxyPort is the port of the proxy that runs the probes of other containers.
	proxyPort = 15020
)

// withProxy is a model of Istio's injector (pkg/kube/inject in its source: patchRewriteProbe and reorderPod). It redirects all probes
// except commands to the proxy, also those of init containers. A native proxy is the first init container. Another one is the last container.
func withProxy(spec *corev1.PodSpec, native bool) *corev1.PodSpec {
	spec = spec.DeepCopy()
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		for _, p := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			if p != nil && p.Exec == nil {
				p.ProbeHandler = corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Port: intstr.FromInt32(proxyPort)}}
			}
		}
	}
	if proxy := (corev1.Container{Name: proxyName}); native {
		spec.InitContainers = slices.Insert(spec.InitContainers, 0, proxy)
	} else {
		spec.Containers = append(spec.Containers, proxy)
	}
	return spec
}

// startOrder is a model of the kubelet. It starts an init container when the startup probe of the one before has succeeded, and the
// other containers after all of them. These start delay seconds later, for example because of their images.
func startOrder(spec *corev1.PodSpec, delay int32) (started []string, err error) {
	works := func(p *corev1.Probe) bool {
		return p == nil || p.HTTPGet == nil || p.HTTPGet.Port.IntVal != proxyPort || slices.Contains(started, proxyName)
	}
	for _, c := range spec.InitContainers {
		started = append(started, c.Name)
		if !works(c.StartupProbe) {
			return started, fmt.Errorf("the startup probe of %s and the proxy wait for each other", c.Name)
		}
		if p := c.LivenessProbe; !works(p) && p.InitialDelaySeconds+(p.FailureThreshold-1)*p.PeriodSeconds < delay {
			return started, fmt.Errorf("the liveness probe of %s fails before the proxy starts", c.Name)
		}
	}
	for _, c := range spec.Containers {
		started = append(started, c.Name)
	}
	return started, nil
}

func TestThePodStartsBesideTheProxyOfIstio(t *testing.T) {
	files, _ := newWorld(t, "{}").mustRender(t)
	spec := &one[*appsv1.Deployment](t, objects(t, files)).Spec.Template.Spec
	for native, want := range map[bool][]string{true: {proxyName, "starling", "demo"}, false: {"starling", "demo", proxyName}} {
		if got, err := startOrder(withProxy(spec, native), 300); err != nil || !slices.Equal(got, want) {
			t.Errorf("native proxy %v: started %v, want %v: %v", native, got, want, err)
		}
	}
	spec.InitContainers[0].StartupProbe = spec.InitContainers[0].ReadinessProbe
	if _, err := startOrder(withProxy(spec, false), 0); err == nil {
		t.Error("the model does not detect the deadlock of an HTTP startup probe")
	}
}

func TestTheServiceNamesTheProtocolOfItsPorts(t *testing.T) {
	eachExample(t, func(t *testing.T, _ string, files map[string]string, _ string) {
		for _, p := range one[*corev1.Service](t, withoutGateway(objects(t, files))).Spec.Ports {
			wantEqual(t, "protocol of "+p.Name, p.AppProtocol, new("tcp"))
		}
	})
}

// TestThePolicyAdmitsTheTunnelsOfMeshes also checks that only members can use one, because it leads to every port.
func TestThePolicyAdmitsTheTunnelsOfMeshes(t *testing.T) {
	files, _ := newWorld(t, "{networkPolicy: {enabled: true, metricsFrom: [{podSelector: {}}]}}").mustRender(t)
	policy := one[*networkingv1.NetworkPolicy](t, objects(t, files)).Spec
	users := map[int32][]networkingv1.NetworkPolicyPeer{}
	var networks []string
	for _, rule := range policy.Ingress {
		for _, p := range rule.Ports {
			users[p.Port.IntVal] = append(users[p.Port.IntVal], rule.From...)
		}
		for _, from := range rule.From {
			if from.IPBlock != nil {
				networks = append(networks, from.IPBlock.CIDR)
			}
		}
	}
	members := []networkingv1.NetworkPolicyPeer{{PodSelector: &policy.PodSelector}}
	wantEqual(t, "users of Istio's tunnel", users[15008], members)
	wantEqual(t, "users of Linkerd's tunnel", users[4143], members)
	wantEqual(t, "addresses of probes", networks, []string{"169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"})
}
