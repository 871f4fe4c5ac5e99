package kube

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/starlingmesh/starling/strategies/kubernetes"
)

// slices returns the EndpointSlices of the Service.
func (w *world) slices() []discoveryv1.EndpointSlice {
	w.t.Helper()
	list, err := w.api.DiscoveryV1().EndpointSlices(w.ns).List(w.t.Context(), metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
	w.must("list the slices", err)
	return list.Items
}

// sizes returns the number of endpoints in each slice.
func (w *world) sizes() []int {
	w.t.Helper()
	var sizes []int
	for _, s := range w.slices() {
		sizes = append(sizes, len(s.Endpoints))
	}
	slices.Sort(sizes)
	return sizes
}

// plain returns a namespace whose service account has the permission to watch, and a lookout that is connected directly to the
// API server.
func plain(t *testing.T, change ...func(*corev1.ServiceSpec)) (*world, *lookout) {
	t.Helper()
	w := newWorld(t)
	w.allow()
	w.serve(service, change...)
	c := w.config(w.kubeconfig(control.URL(), w.asAccount()))
	c.Family = "dual" // with IPv4 first, independent of this machine
	return w, w.look(c)
}

func TestSlicesReshuffledAboveAHundredEndpointsLoseNobody(t *testing.T) {
	w, l := plain(t)
	pods := newPods(250)
	w.start(pods...)
	l.want(pods...)
	t.Logf("slices of %v", w.sizes())

	// When new pods come, the controller also rearranges the existing endpoints, so they move between slices.
	for round := range 3 {
		gone, stay := pods[:80], pods[80:]
		l.leaving(gone...)
		w.remove(gone...)
		l.want(stay...)
		t.Logf("round %d: slices of %v", round, w.sizes())
		for i := range gone {
			gone[i].name += "-again"
		}
		w.start(gone...)
		pods = slices.Concat(stay, gone)
		l.want(pods...)
		t.Logf("round %d: slices of %v", round, w.sizes())
	}
	// The controller creates the slices again after they were deleted. Until then, a Service with 250 pods has no endpoints.
	l.wantNobodyLost()
	deleted := time.Now()
	w.must("delete the slices", w.api.DiscoveryV1().EndpointSlices(w.ns).DeleteCollection(t.Context(), metav1.DeleteOptions{},
		metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service}))
	w.await("the controller wrote them anew", patience, func() error {
		sum := 0
		for _, n := range w.sizes() {
			sum += n
		}
		if sum != len(pods) {
			return fmt.Errorf("the slices have %d endpoints, want %d", sum, len(pods))
		}
		return nil
	})
	missing := time.Since(deleted)
	t.Logf("the slices were missing for %v", missing)
	w.start(pod{name: "one-more", app: service, ips: []string{address(1000)}})
	l.want(append(pods, pod{ips: []string{address(1000)}})...)
	if missing < 2500*time.Millisecond {
		l.wantNobodyLost()
	} else { // the strategy withdraws pods that are missing for 3 s, but they must stay contacts
		l.wantNobodyForgotten()
	}
}

func TestADualStackPodIsOneContactWithBothAddresses(t *testing.T) {
	w, l := plain(t, bothFamilies)
	pods := newPods(5)
	for i := range pods {
		pods[i].ips = append(pods[i].ips, fmt.Sprintf("fd00:77::%x", i+1))
	}
	w.start(pods...)
	l.want(pods...)
	families := map[discoveryv1.AddressType]int{}
	for _, s := range w.slices() {
		families[s.AddressType] += len(s.Endpoints)
	}
	t.Logf("endpoints by family: %v", families)
	w.await("each has both addresses", patience, func() error {
		for _, c := range l.manager.Snapshot().Candidates {
			if len(c.Addrs) != 2 {
				return fmt.Errorf("%s has %v", c.Host, c.Addrs)
			}
		}
		return nil
	})
	// The slices of one address family are missing for a short time. The pods must stay candidates because of the slices of the
	// other family.
	w.must("delete the slices of IPv6", w.api.DiscoveryV1().EndpointSlices(w.ns).DeleteCollection(t.Context(), metav1.DeleteOptions{},
		metav1.ListOptions{FieldSelector: "metadata.name=" + w.sliceOf(discoveryv1.AddressTypeIPv6)}))
	l.leaving(pods[0])
	w.remove(pods[0])
	l.want(pods[1:]...)
	l.wantNobodyLost()
}

func (w *world) sliceOf(family discoveryv1.AddressType) string {
	w.t.Helper()
	for _, s := range w.slices() {
		if s.AddressType == family {
			return s.Name
		}
	}
	w.t.Fatalf("there is no slice of %s", family)
	return ""
}

// With publishNotReadyAddresses, the slices contain a terminating pod as ready.
func TestTheTerminatingGetNoNewContactsThoughTheyAreCalledReady(t *testing.T) {
	w, l := plain(t, notReadyToo)
	pods := newPods(6)
	w.start(pods[:5]...)
	w.must("make one that is not ready", w.create(pods[5]))
	w.must("tell", w.tell(pods[5], running, notReady))
	l.want(pods...) // pods that are not ready must also discover each other, because they may wait for each other to become ready
	l.leaving(pods[:2]...)
	w.terminate(pods[:2]...)
	w.await("the slice calls one ready and terminating", patience, func() error {
		for _, s := range w.slices() {
			for _, e := range s.Endpoints {
				if e.Conditions.Terminating != nil && *e.Conditions.Terminating && *e.Conditions.Ready {
					return nil
				}
			}
		}
		return fmt.Errorf("no endpoint is ready and terminating")
	})
	l.want(pods[2:]...)
	l.wantNobodyLost()
}

// A StatefulSet replaces a pod with a pod that has the same name, but another UID and another address.
func TestAStatefulSetsPodIsBackUnderItsNameAtANewAddress(t *testing.T) {
	w, l := plain(t)
	replicas := int32(3)
	_, err := w.api.AppsV1().StatefulSets(w.ns).Create(t.Context(), &appsv1.StatefulSet{
		ObjectMeta: named("db"),
		Spec: appsv1.StatefulSetSpec{
			Replicas: &replicas, ServiceName: service, PodManagementPolicy: appsv1.ParallelPodManagement,
			Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": service}},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": service}},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "sidecar", Image: "none", Ports: []corev1.ContainerPort{{Name: "starling", ContainerPort: port}}}}},
			},
		},
	}, metav1.CreateOptions{})
	w.must("make a StatefulSet", err)
	pods := newPods(3)
	for i := range pods {
		pods[i].name = fmt.Sprintf("db-%d", i)
		w.adopt(pods[i], "")
	}
	l.want(pods...)

	before := w.uid(pods[1])
	back := pods[1]
	back.ips = []string{address(500)}
	l.leaving(pods[1])
	w.remove(pods[1])
	w.adopt(back, before)
	began := time.Now()
	w.await("it is a contact at its new address", patience, func() error {
		if _, ok := l.became(back.addr()); !ok {
			return fmt.Errorf("it is not a contact yet")
		}
		return nil
	})
	t.Logf("the new pod with the same name is a contact after %v", time.Since(began).Round(time.Millisecond))
	l.want(pods[0], back, pods[2])
	l.wantNobodyLost()
}

func (w *world) uid(p pod) types.UID {
	w.t.Helper()
	found, err := w.api.CoreV1().Pods(w.ns).Get(w.t.Context(), p.name, metav1.GetOptions{})
	w.must("get a pod", err)
	return found.UID
}

// adopt waits until a controller has created the pod with another UID than before, schedules the pod and sets it to running.
func (w *world) adopt(p pod, before types.UID) {
	w.t.Helper()
	w.await(p.name+" is made", patience, func() error {
		found, err := w.api.CoreV1().Pods(w.ns).Get(w.t.Context(), p.name, metav1.GetOptions{})
		if err == nil && found.UID == before {
			err = fmt.Errorf("the old pod still exists")
		}
		return err
	})
	w.must("schedule it", w.api.CoreV1().Pods(w.ns).Bind(w.t.Context(), &corev1.Binding{
		ObjectMeta: named(p.name), Target: corev1.ObjectReference{Kind: "Node", Name: w.ns},
	}, metav1.CreateOptions{}))
	w.must("have it run", w.tell(p, running, ready))
}

func TestForeignPodsOnReusedAddressesAreNobodysPeers(t *testing.T) {
	w, l := plain(t)
	other := newWorld(t) // an unrelated application in another namespace, whose Service has the same name
	other.allow()
	other.serve(service)
	ours := newPods(6)
	w.start(ours[:5]...)
	l.want(ours[:5]...)

	// A pod is deleted, and a foreign pod gets its address. This happens once in another namespace, and once with another Service
	// of the same namespace.
	w.serve("other")
	l.leaving(ours[:2]...)
	w.remove(ours[:2]...)
	other.start(pod{name: "foreign", app: service, ips: ours[0].ips})
	w.start(pod{name: "another", app: "other", ips: ours[1].ips})
	l.want(ours[2:5]...)

	// The foreign pod is deleted, and one of our pods gets its address.
	other.remove(pod{name: "foreign"})
	heir := pod{name: "heir", app: service, ips: ours[0].ips}
	w.start(heir)
	l.want(append(ours[2:5:5], heir)...)

	// Two pods swap their addresses. The strategy must not merge them.
	a, b := ours[2], ours[3]
	keys := l.keys()
	l.leaving(a, b) // for a short time, both pods have the same address
	a.ips, b.ips = b.ips, a.ips
	w.must("give one the other's address", w.tell(a, running, ready))
	w.must("and the other the one's", w.tell(b, running, ready))
	w.await("both have swapped", patience, func() error {
		now := l.keys()
		if now[a.addr()] != keys[b.addr()] || now[b.addr()] != keys[a.addr()] {
			return fmt.Errorf("%v was %v", now, keys)
		}
		return nil
	})
	l.want(append(ours[2:5:5], heir)...)
	l.wantNobodyLost()
}

// keys returns the key of the strategy's candidate at each address.
func (l *lookout) keys() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	keys := map[string]string{}
	for key, addr := range l.vouched {
		keys[addr] = key
	}
	return keys
}

// The selector of the Service has a typing error, which is later corrected. Until then, the Service has no endpoints for longer
// than the grace period.
func TestAServiceEmptiedByMistakeLosesNobodyWhoLives(t *testing.T) {
	t.Parallel()
	w, l := plain(t)
	pods := newPods(9)
	w.start(pods...)
	l.want(pods...)
	l.live(pods...) // as the overlay reports
	w.selects("slip-of-the-pen")
	w.await("no slice has an endpoint", patience, func() error {
		if n := slices.Max(append(w.sizes(), 0)); n > 0 {
			return fmt.Errorf("a slice has %d endpoints", n)
		}
		return nil
	})
	long := time.NewTimer(3 * grace)
	defer long.Stop()
	<-long.C
	w.selects(service)
	l.want(pods...)
	l.wantNobodyForgotten() // the source withdrew the pods, but live members must stay contacts
}

func (w *world) selects(app string) {
	w.t.Helper()
	patch, err := json.Marshal(map[string]any{"spec": map[string]any{"selector": map[string]string{"app": app}}})
	w.must("write a patch", err)
	_, err = w.api.CoreV1().Services(w.ns).Patch(w.t.Context(), service, types.StrategicMergePatchType, patch, metav1.PatchOptions{})
	w.must("change the selector", err)
}

// Pods that have ended or have no address must not be candidates.
func TestOnlyPodsWithAnAddressCountAndOnlyWhileTheyRun(t *testing.T) {
	w := newWorld(t)
	w.allow()
	pods := newPods(4)
	c := w.config(w.kubeconfig(control.URL(), w.asAccount()))
	c.Resource, c.Services, c.LabelSelector = kubernetes.Pods, nil, "app="+service
	l := w.look(c)
	w.must("one that has no address", w.create(pods[0]))
	w.start(pods[1:]...)
	l.want(pods[1:]...)
	l.leaving(pods[1])
	w.must("one that ended", w.tell(pods[1], finished, notReady))
	l.want(pods[2:]...)
	w.must("the first starts", w.tell(pods[0], running, ready))
	l.want(pods[0], pods[2], pods[3])
	l.wantNobodyLost()
}
