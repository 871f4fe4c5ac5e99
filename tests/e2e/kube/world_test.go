package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/starlingmesh/starling/internal/testing/poll"
)

const (
	port     = 7827
	patience = 30 * time.Second // the maximum time for events that take one or two seconds on an idle machine
	account  = "starling"       // the service account of the sidecars
	service  = "peers"

	// grace is the grace period. It is shorter than in a sidecar (30 s), so that the tests detect a withdrawn address earlier.
	grace = 5 * time.Second
)

// A world is a namespace of the control plane with a service account and a node for the pods. No scheduler or kubelet runs. The
// methods of world set the nodes, addresses and status of the pods instead.
type world struct {
	t   *testing.T
	ns  string
	api kubernetes.Interface
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, api: control.Admin()}
	ns, err := w.api.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{GenerateName: "t-"},
		metav1.CreateOptions{})
	w.must("make a namespace", err)
	w.ns = ns.Name
	t.Cleanup(w.end)
	_, err = w.api.CoreV1().ServiceAccounts(w.ns).Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: named(account)}, metav1.CreateOptions{})
	w.must("make a service account", err)
	// Without a Node, the EndpointSlice controller skips a pod, and tries again up to one minute later.
	w.node(w.ns, "zone-a")
	return w
}

func (w *world) must(what string, err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
}

// end starts the deletion of the namespace and does not wait for it.
func (w *world) end() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	now := int64(0)
	at := metav1.DeleteOptions{GracePeriodSeconds: &now}
	_ = w.api.CoreV1().Pods(w.ns).DeleteCollection(ctx, at, metav1.ListOptions{})
	_ = w.api.CoreV1().Nodes().DeleteCollection(ctx, at, metav1.ListOptions{LabelSelector: "world=" + w.ns})
	_ = w.api.CoreV1().Namespaces().Delete(ctx, w.ns, at) // an error does not matter, because the control plane ends after the tests
}

func named(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Name: name} }

func (w *world) node(name, zone string) {
	w.t.Helper()
	_, err := w.api.CoreV1().Nodes().Create(w.t.Context(), &corev1.Node{
		Name: name, Labels: map[string]string{corev1.LabelTopologyZone: zone, "world": w.ns},
	}, metav1.CreateOptions{})
	w.must("make a node", err)
}

// serve creates a headless Service for the pods of newPods. change can modify it.
func (w *world) serve(name string, change ...func(*corev1.ServiceSpec)) {
	w.t.Helper()
	s := &corev1.Service{ObjectMeta: named(name), Spec: corev1.ServiceSpec{
		ClusterIP: corev1.ClusterIPNone, Selector: map[string]string{"app": name},
		Ports: []corev1.ServicePort{{Name: "starling", Port: port, TargetPort: intstr.FromInt32(port)}},
	}}
	for _, f := range change {
		f(&s.Spec)
	}
	_, err := w.api.CoreV1().Services(w.ns).Create(w.t.Context(), s, metav1.CreateOptions{})
	w.must("make a Service", err)
}

func notReadyToo(s *corev1.ServiceSpec) { s.PublishNotReadyAddresses = true }

func bothFamilies(s *corev1.ServiceSpec) {
	policy := corev1.IPFamilyPolicyRequireDualStack
	s.IPFamilyPolicy, s.IPFamilies = &policy, []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}
}

// A pod has the properties of a pod that the tests need.
type pod struct {
	name string
	app  string   // value of the label app, which the selector of the Service uses
	ips  []string // other sidecars connect to the first address
}

// addr returns the address of the pod's sidecar.
func (p pod) addr() string { return fmt.Sprintf("%s:%d", p.ips[0], port) }

// newPods returns n pods with different addresses.
func newPods(n int) []pod {
	pods := make([]pod, n)
	for i := range pods {
		pods[i] = pod{name: fmt.Sprintf("pod-%d", i), app: service, ips: []string{address(i)}}
	}
	return pods
}

// address returns an address of the network that addressesAreLocal has added to this machine.
func address(i int) string { return fmt.Sprintf("10.77.%d.%d", i/250, i%250+1) }

// eachAtOnce calls f for all pods, several at a time, because in a real cluster the kubelets also work in parallel.
func (w *world) eachAtOnce(pods []pod, f func(pod) error) {
	w.t.Helper()
	const workers = 16
	jobs := make(chan pod)
	failed := make(chan error, workers)
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			var first error
			for p := range jobs {
				if err := f(p); err != nil && first == nil {
					first = fmt.Errorf("%s: %w", p.name, err)
				}
			}
			failed <- first
		})
	}
	for _, p := range pods {
		jobs <- p
	}
	close(jobs)
	wg.Wait()
	for range workers {
		w.must("pods", <-failed)
	}
}

// start creates pods that are scheduled, running and ready, with their addresses.
func (w *world) start(pods ...pod) {
	w.t.Helper()
	w.eachAtOnce(pods, func(p pod) error {
		if err := w.create(p); err != nil {
			return err
		}
		return w.tell(p, running, ready)
	})
}

// create creates a scheduled pod without an address.
func (w *world) create(p pod) error {
	no := false
	_, err := w.api.CoreV1().Pods(w.ns).Create(w.t.Context(), &corev1.Pod{
		Name: p.name, Labels: map[string]string{"app": p.app},
		Spec: corev1.PodSpec{
			NodeName: w.ns, ServiceAccountName: account, AutomountServiceAccountToken: &no,
			Containers: []corev1.Container{{
				Name: "sidecar", Image: "none", Ports: []corev1.ContainerPort{{Name: "starling", ContainerPort: port}},
			}},
		},
	}, metav1.CreateOptions{})
	return err
}

// States of a pod, as reported by a kubelet.
const (
	running  = corev1.PodRunning
	finished = corev1.PodSucceeded
	ready    = corev1.ConditionTrue
	notReady = corev1.ConditionFalse
)

// This method sets the status of a pod, as a kubelet does.
func (w *world) tell(p pod, phase corev1.PodPhase, is corev1.ConditionStatus) error {
	status := corev1.PodStatus{Phase: phase, PodIP: p.ips[0], Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: is}}}
	for _, ip := range p.ips {
		status.PodIPs = append(status.PodIPs, corev1.PodIP{IP: ip})
	}
	patch, err := json.Marshal(map[string]any{"status": status})
	if err != nil {
		return err
	}
	_, err = w.api.CoreV1().Pods(w.ns).Patch(w.t.Context(), p.name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}

// terminate deletes pods with a long grace period. There is no kubelet, so they stay terminating until remove is called.
func (w *world) terminate(pods ...pod) {
	w.t.Helper()
	w.delete(time.Hour, pods)
}

// remove deletes pods at once.
func (w *world) remove(pods ...pod) {
	w.t.Helper()
	w.delete(0, pods)
}

func (w *world) delete(grace time.Duration, pods []pod) {
	w.t.Helper()
	seconds := int64(grace / time.Second)
	w.eachAtOnce(pods, func(p pod) error {
		err := w.api.CoreV1().Pods(w.ns).Delete(w.t.Context(), p.name, metav1.DeleteOptions{GracePeriodSeconds: &seconds})
		if errors.IsNotFound(err) {
			return nil
		}
		return err
	})
}

// allow gives the service account the permissions to watch.
func (w *world) allow() {
	w.t.Helper()
	verbs := []string{"get", "list", "watch"}
	w.grant(&rbacv1.Role{ObjectMeta: named("watch-peers"), Rules: []rbacv1.PolicyRule{
		{APIGroups: []string{""}, Resources: []string{"pods"}, Verbs: verbs},
		{APIGroups: []string{"discovery.k8s.io"}, Resources: []string{"endpointslices"}, Verbs: verbs},
	}})
}

// grant creates a Role and binds it to the service account.
func (w *world) grant(role *rbacv1.Role) {
	w.t.Helper()
	_, err := w.api.RbacV1().Roles(w.ns).Create(w.t.Context(), role, metav1.CreateOptions{})
	w.must("make a Role", err)
	_, err = w.api.RbacV1().RoleBindings(w.ns).Create(w.t.Context(), &rbacv1.RoleBinding{
		ObjectMeta: named(role.Name),
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "Role", Name: role.Name},
		Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: w.ns, Name: account}},
	}, metav1.CreateOptions{})
	w.must("bind the Role", err)
}

// kubeconfig writes a kubeconfig for the service account with this URL of the API server, and returns its path.
func (w *world) kubeconfig(url string, user api.AuthInfo) string {
	w.t.Helper()
	path := filepath.Join(w.t.TempDir(), "kubeconfig")
	w.must("write a kubeconfig", control.WriteKubeconfig(path, url, user, w.ns))
	return path
}

// token returns a token of the service account that is valid for one hour.
func (w *world) token() string {
	w.t.Helper()
	t, err := control.Token(w.t.Context(), w.ns, account)
	w.must("ask for a token", err)
	return t
}

func (w *world) asAccount() api.AuthInfo { return api.AuthInfo{Token: w.token()} }

// await calls f until it returns nil, and logs how long that took.
func (w *world) await(what string, most time.Duration, f func() error) {
	w.t.Helper()
	began := time.Now()
	if err := poll.Within(most, 20*time.Millisecond, f); err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
	w.t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
}

// client returns a client with the permissions of a kubeconfig.
func (w *world) client(kubeconfig string) kubernetes.Interface {
	w.t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	w.must("read the kubeconfig", err)
	client, err := kubernetes.NewForConfig(config)
	w.must("make a client", err)
	return client
}
