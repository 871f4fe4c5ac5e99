package charttest

import (
	"fmt"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
)

func isGatewayService(o runtime.Object) bool {
	s, ok := o.(*corev1.Service)
	return ok && s.Spec.ClusterIP != corev1.ClusterIPNone && s.Spec.Ports[0].Name != "starling"
}

// withoutGateway removes the Service of the gateway, so that the headless one remains.
func withoutGateway(list []runtime.Object) []runtime.Object {
	return slices.DeleteFunc(slices.Clone(list), isGatewayService)
}

func TestTheGatewayHasAServiceATokenAndAnOpenPort(t *testing.T) {
	w := newWorld(t, `{gateway: {enabled: true}, ports: {gateway: 8829}, networkPolicy: {enabled: true}, security: {existingSecret: key}, namespaces: [other]}`)
	files, _ := w.mustRender(t)
	list := objects(t, files)
	service := list[slices.IndexFunc(list, isGatewayService)].(*corev1.Service)
	wantEqual(t, "port of the Service", service.Spec.Ports[0].Port, int32(8829))
	target := corev1.ContainerPort{Name: service.Spec.Ports[0].TargetPort.String(), ContainerPort: 8829, Protocol: "TCP"}
	if ports := one[*appsv1.Deployment](t, list).Spec.Template.Spec.InitContainers[0].Ports; !slices.Contains(ports, target) {
		t.Errorf("the sidecar has the ports %v, want %v", ports, target)
	}
	wantEqual(t, "address", readConfig(t, list).Gateway.Listen, ":8829")
	if !slices.ContainsFunc(oneIn[*networkingv1.NetworkPolicy](t, list, namespace).Spec.Ingress, func(r networkingv1.NetworkPolicyIngressRule) bool {
		return len(r.Ports) > 0 && r.Ports[0].Port.IntValue() == 8829
	}) {
		t.Error("the NetworkPolicy blocks the gateway")
	}
	secret := oneIn[*corev1.Secret](t, list, namespace)
	if token := secret.StringData["token"]; len(token) < 32 || token != oneIn[*corev1.Secret](t, list, "other").StringData["token"] {
		t.Errorf("the namespaces do not have one long token: %q", token)
	}

	w.objects = append(w.objects,
		&corev1.Secret{Namespace: namespace, Name: secret.Name, Data: map[string][]byte{"token": []byte("kept")}})
	files, _ = w.mustRender(t)
	wantEqual(t, "token after an upgrade", oneIn[*corev1.Secret](t, objects(t, files), "other").StringData["token"], "kept")
}

func TestRoutesChangeWithoutNewPods(t *testing.T) {
	render := func(values string) []runtime.Object {
		files, _ := newWorld(t, values).mustRender(t)
		return objects(t, files)
	}
	before := render(`{gateway: null, forward: null, ports: {gateway: null}}`)
	after := render(`{forward: [{method: a, url: "http://localhost/"}], config: {forward: [{method: b, url: "http://localhost/"}]}}`)
	wantEqual(t, "routes", len(readConfig(t, after).Forward), 2)
	wantEqual(t, "pods", one[*appsv1.Deployment](t, after).Spec.Template, one[*appsv1.Deployment](t, before).Spec.Template)
	newWorld(t, `{forward: [{method: a, uri: b}]}`).refused(t, "uri")
}

func TestRandomNamesWorkWithTheGateway(t *testing.T) {
	base := newWorld(t, "{}")
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d, w := newDraw(seed), base
			d.values["gateway"] = object{"enabled": true, "existingSecret": d.passed(d.secret), "tlsSecret": d.passed(d.issuer)}
			w.release, w.namespace, w.kube, w.values = d.release, d.namespace, d.kube, d.values
			w.objects = []runtime.Object{&corev1.ServiceAccount{Namespace: d.namespace, Name: "default"}}
			files, _ := w.mustRender(t)
			list := objects(t, files)
			demo := oneIn[*appsv1.Deployment](t, list, d.namespace)
			d.checkMetadata(t, list, demo)
			wantEqual(t, "problems of the name", validation.IsDNS1123Label(list[slices.IndexFunc(list, isGatewayService)].(*corev1.Service).Name), []string{})
			if used := named(&corev1.Pod{Spec: demo.Spec.Template.Spec}); !slices.Contains(used, "Secret/"+d.issuer) {
				t.Errorf("the pod uses %v", used)
			}
		})
	}
}

func TestTheNetworksAndTheDefaultMethodChangeWithoutNewPods(t *testing.T) {
	render := func(keys string) []runtime.Object {
		files, _ := newWorld(t, "{gateway: {enabled: true, existingSecret: given"+keys+"}}").mustRender(t)
		return objects(t, files)
	}
	before, after := render(""), render(", defaultMethod: varnish, trustedNetworks: [10.1.0.0/16]")
	wantEqual(t, "method", readConfig(t, after).Gateway.DefaultMethod, "varnish")
	wantEqual(t, "networks", readConfig(t, after).Gateway.TrustedNetworks, []string{"10.1.0.0/16"})
	wantEqual(t, "pods", one[*appsv1.Deployment](t, after).Spec.Template, one[*appsv1.Deployment](t, before).Spec.Template)
}
