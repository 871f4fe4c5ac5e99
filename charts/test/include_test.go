package charttest

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/v2/loader"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

// newExample returns charts/example with the chart as its dependency, as after `helm dependency build`.
func newExample(t *testing.T, values string) world {
	t.Helper()
	w := newWorld(t, values).withKey("cart-starling-key", map[string]string{"key": aKey})
	parent, err := loader.Load("../example")
	if err != nil {
		t.Fatal(err)
	}
	parent.AddDependency(w.chart)
	w.chart = parent
	return w
}

func TestAnApplicationsOwnChartHasTheSidecarByFourIncludes(t *testing.T) {
	files, _ := newExample(t, "{}").mustRender(t)
	list := objects(t, files)
	pod := one[*appsv1.Deployment](t, list).Spec.Template
	sidecar := pod.Spec.InitContainers[0]
	if sidecar.Name != "starling" || sidecar.RestartPolicy == nil || *sidecar.RestartPolicy != corev1.ContainerRestartPolicyAlways {
		t.Errorf("got %+v", sidecar)
	}
	service := one[*corev1.Service](t, list)
	for k, v := range service.Spec.Selector {
		if pod.Labels[k] != v {
			t.Errorf("the Service selects %s=%s, the pod has %v", k, v, pod.Labels)
		}
	}
	if bound := one[*rbacv1.RoleBinding](t, list).Subjects[0]; bound.Kind != rbacv1.GroupKind || bound.Name != "system:serviceaccounts:shop" {
		t.Errorf("the Role is bound to %+v", bound)
	}
	c := readConfig(t, list)
	if c.Cluster != "shop/cart" {
		t.Errorf("cluster %s", c.Cluster)
	}
}

// TestTheApplicationReachesNothingButItsSocket checks that only the sidecar has access to the key, the token for the API server
// and the admin socket.
func TestTheApplicationReachesNothingButItsSocket(t *testing.T) {
	files, _ := newExample(t, "{}").mustRender(t)
	app := one[*appsv1.Deployment](t, objects(t, files)).Spec.Template.Spec.Containers[0]
	if len(app.VolumeMounts) != 1 || app.VolumeMounts[0].Name != "starling-socket" || !app.VolumeMounts[0].ReadOnly {
		t.Errorf("the application mounts %+v, want only the socket", app.VolumeMounts)
	}
}

// TestASidecarIsNeverHalfNative checks that a template fails with an explanation if the other template is necessary.
func TestASidecarIsNeverHalfNative(t *testing.T) {
	newExample(t, "starling: {sidecar: {native: false}}").refused(t, `starling.sidecar.native is false`, `"starling.container"`)
	old := newWorld(t, "{}")
	old.kube = "v1.28.9"
	old.refused(t, "Kubernetes v1.28.9 has no native sidecars", "sidecar.native=false")
	plain := newWorld(t, "{sidecar: {native: false}}")
	plain.kube = "v1.28.9"
	files, _ := plain.mustRender(t)
	spec := one[*appsv1.Deployment](t, objects(t, files)).Spec.Template.Spec
	if len(spec.InitContainers) != 0 || len(spec.Containers) != 2 || spec.Containers[0].RestartPolicy != nil {
		t.Errorf("got %d and %d containers", len(spec.InitContainers), len(spec.Containers))
	}
	preStop := spec.Containers[0].Lifecycle.PreStop.Exec.Command
	if got := strings.Join(preStop, " "); got != "/starling drain --terminating --wait 20s" {
		t.Errorf("the preStop command is %q", got)
	}
	if spec.Containers[1].Lifecycle != nil {
		t.Error("the application has a preStop hook that needs Kubernetes 1.30")
	}
}

func TestMorePodsThanThereAreAreNotWaitedFor(t *testing.T) {
	newWorld(t, "{demo: {replicas: 3}, config: {bootstrap: {expect: 4}}}").refused(t, "no pod would become ready")
}
