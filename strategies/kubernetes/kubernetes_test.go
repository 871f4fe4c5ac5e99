package kubernetes

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/discoverytest"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/internal/testing/quick"
)

func TestMain(m *testing.M) { quick.RunWaiting(m) }

func TestContractWithEndpointSlices(t *testing.T) {
	contract(t, EndpointSlices, func(s *server, addrs []string) {
		// Two slices, because the controller limits their size.
		half := len(addrs) / 2
		s.apply(sliceOf("cart-a", ips(addrs[:half])...), sliceOf("cart-b", ips(addrs[half:])...))
	})
}

func TestContractWithPods(t *testing.T) {
	contract(t, Pods, func(s *server, addrs []string) {
		for _, ip := range ips(addrs) {
			s.apply(podAt("cart-"+strings.ReplaceAll(ip, ".", "-"), ip))
		}
	})
}

func contract(t *testing.T, resource string, set func(*server, []string)) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		s := newServer(t)
		c := s.config(resource)
		c.Port = "7000"
		k := mustNew(t, c, nil)
		ways := []func(*http.Request) (int, metav1.StatusReason){
			always(http.StatusForbidden, metav1.StatusReasonForbidden),
			always(http.StatusInternalServerError, metav1.StatusReasonInternalError),
			always(http.StatusUnauthorized, metav1.StatusReasonUnauthorized),
			always(http.StatusTooManyRequests, metav1.StatusReasonTooManyRequests),
		}
		h := discoverytest.Harness{
			Strategy: k, Refresh: k.Refresh,
			Set:       func(addrs ...string) { set(s, addrs) },
			BreakWays: len(ways), Break: func(way int) { s.fail(ways[way]) }, Mend: func() { s.fail(nil) },
		}
		if resource == Pods { // the remaining clauses do not depend on the resource
			return h
		}
		h.Withdraws = !testing.Short() // a withdrawal waits for missingFor
		h.Secrets = []string{"sesame"}
		h.Open = discoverytest.OpenFiles
		h.SetTimeout = func(d time.Duration) { k.timeout = d }
		h.Hang = s.hang
		h.Disable = []discoverytest.Fault{func() func() { // the server is not an API server
			s.fail(always(http.StatusNotFound, metav1.StatusReasonNotFound))
			return h.Mend
		}}
		h.Vacate = []discoverytest.Fault{func() func() {
			k.cfg.Port = "misspelled"
			return func() {}
		}}
		return h
	})
}

func ips(addrs []string) []string {
	var list []string
	for _, a := range addrs {
		host, _, _ := net.SplitHostPort(a)
		list = append(list, host)
	}
	return list
}

func (s *server) config(resource string) Config {
	c := Default()
	c.Resource, c.Port, c.Kubeconfig = resource, "starling", s.kubeconfig()
	if resource == Pods {
		c.LabelSelector = "app=cart"
	} else {
		c.Services = []string{"cart"}
	}
	return c
}

func mustNew(t *testing.T, c Config, log *slog.Logger) *Kubernetes {
	t.Helper()
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	k, err := New(c, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// listener is a sink that keeps what it gets.
type listener struct {
	t    *testing.T
	news chan struct{} // capacity 1

	mu       sync.Mutex // guards the rest
	known    map[string]discovery.Candidate
	skipped  []discovery.Skipped
	complete int // number of complete observations
	failures []error
	lost     []string // keys of withdrawn candidates
}

// listen runs k until the test ends.
func listen(t *testing.T, k *Kubernetes) *listener {
	t.Helper()
	l := &listener{t: t, news: make(chan struct{}, 1), known: map[string]discovery.Candidate{}}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := k.Run(ctx, l); err != nil {
			l.Fail(err)
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return l
}

func (l *listener) Observe(o discovery.Observation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var cands []discovery.Candidate
	switch o := o.(type) {
	case discovery.Complete:
		cands, l.skipped = o.Candidates, o.Skipped
		l.complete++
		for key := range l.known {
			if !slices.ContainsFunc(cands, func(c discovery.Candidate) bool { return c.Key == key }) {
				delete(l.known, key)
				l.lost = append(l.lost, key)
			}
		}
	case discovery.Partial:
		cands = o.Candidates
	case discovery.Delta:
		cands = o.Upserts
		for _, key := range o.Withdrawn {
			delete(l.known, key)
			l.lost = append(l.lost, key)
		}
	}
	for _, c := range cands {
		l.known[c.Key] = c
	}
	l.notify()
}

func (l *listener) Fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures = append(l.failures, err)
	l.notify()
}

func (l *listener) notify() {
	select {
	case l.news <- struct{}{}:
	default:
	}
}

// wait waits until ok, which is called with mu held.
func (l *listener) wait(what string, ok func() bool) {
	l.t.Helper()
	late := time.NewTimer(2 * time.Minute)
	defer late.Stop()
	for {
		l.mu.Lock()
		done := ok()
		l.mu.Unlock()
		if done {
			return
		}
		select {
		case <-l.news:
		case <-late.C:
			l.mu.Lock()
			defer l.mu.Unlock()
			l.t.Fatalf("not within two minutes: %s; got %v, skipped %v, failures %v", what, l.known, l.skipped, l.failures)
		}
	}
}

func (l *listener) waitFor(addrs ...string) {
	l.t.Helper()
	l.wait(strings.Join(addrs, " "), func() bool {
		if len(l.known) != len(addrs) {
			return false
		}
		for _, c := range l.known {
			if !slices.Contains(addrs, strings.Join(c.Addrs, " ")) {
				return false
			}
		}
		return true
	})
}

func (l *listener) waitForFailure(class discovery.Class, text string) {
	l.t.Helper()
	l.wait("a failure: "+text, func() bool {
		return slices.ContainsFunc(l.failures, func(err error) bool {
			return discovery.ClassOf(err) == class && strings.Contains(err.Error(), text)
		})
	})
}

func (l *listener) wantNoneLost() {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lost) > 0 {
		l.t.Errorf("withdrawn: %v", l.lost)
	}
}

func TestAForbiddenWatchLogsTheMissingRoleOnceAndLosesNoPod(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1), ip(2)))
	var logged strings.Builder
	l := listen(t, mustNew(t, s.config(EndpointSlices), slog.New(slog.NewTextHandler(&logged, nil))))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
	s.fail(always(http.StatusForbidden, metav1.StatusReasonForbidden))
	l.waitForFailure(discovery.Auth, "cannot list")
	l.wait("a second failure", func() bool { return len(l.failures) > 1 })
	role := MissingRole(l.failures[0])
	for _, line := range []string{"kind: Role\n", "namespace: shop}", `apiGroups: ["discovery.k8s.io"]`, "resources: [endpointslices]", "verbs: [get, list, watch]", "name: cart, namespace: shop"} {
		if !strings.Contains(role, line) {
			t.Errorf("the Role lacks %q:\n%s", line, role)
		}
	}
	if n := strings.Count(logged.String(), "RoleBinding"); n != 1 {
		t.Errorf("the Role was logged %d times", n)
	}
	s.fail(nil)
	l.wait("recovery", func() bool { return l.complete > 1 })
	l.wantNoneLost()
}

func TestStatusGoneCausesANewListAndLosesNoPod(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)), sliceOf("cart-b", ip(2)))
	l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
	s.apply(sliceOf("cart-a", ip(1), ip(3)))
	s.compact()
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827", "10.5.0.4:7827")
	s.apply(sliceOf("cart-b", ip(2), ip(4)))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827", "10.5.0.4:7827", "10.5.0.5:7827")
	l.wantNoneLost()
	if n := len(l.failures); n > 0 {
		t.Errorf("status 410 was reported as a failure: %v", l.failures)
	}
}

func TestChangesDuringAnOutageAreNotMissed(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1), ip(2)))
	l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
	l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
	s.fail(always(http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable))
	l.wait("a failure", func() bool { return len(l.failures) > 0 })
	l.wantNoneLost()
	s.apply(sliceOf("cart-a", ip(2), ip(3)))
	s.fail(nil)
	l.waitFor("10.5.0.3:7827", "10.5.0.4:7827")
}

func TestAServerWithoutStreamedListsIsAskedForAList(t *testing.T) {
	for name, set := range map[string]func(*server){
		"old API server": func(s *server) { s.noStream = true }, "old storage": func(s *server) { s.oldEtcd = true },
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			set(s)
			s.apply(sliceOf("cart-a", ip(1)))
			l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
			l.waitFor("10.5.0.2:7827")
			s.apply(sliceOf("cart-b", ip(2)))
			l.waitFor("10.5.0.2:7827", "10.5.0.3:7827")
			if got := s.requests(); len(got) < 3 || got[0] != "stream " || got[1] != "list 0" || !strings.HasPrefix(got[2], "watch ") {
				t.Errorf("requests were %q", got)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if len(l.failures) > 0 {
				t.Errorf("a failure was reported: %v", l.failures)
			}
		})
	}
}

func TestAWatchContinuesAtTheLastBookmark(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)))
	l := listen(t, mustNew(t, s.config(EndpointSlices), nil))
	l.waitFor("10.5.0.2:7827")
	other := sliceOf("pay-a", ip(7))
	other.Labels[discoveryv1.LabelServiceName] = "pay"
	s.apply(other, other, other) // another Service: the watch gets only a bookmark
	l.cutUntil(s, "watch 14")
	l.wantNoneLost()
}

// cutUntil interrupts the watches until the server gets a certain request.
func (l *listener) cutUntil(s *server, want string) {
	l.t.Helper()
	waitUntil(l.t, want, func() bool {
		s.cut()
		return slices.Contains(s.requests(), want)
	})
}

// waitUntil waits until ok returns true. Only a bug makes that take two minutes.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	if err := poll.Within(2*time.Minute, 50*time.Millisecond, poll.True(ok)); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func TestAForbiddenNamespaceDoesNotAffectTheOthers(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)))
	s.fail(func(r *http.Request) (int, metav1.StatusReason) {
		if strings.Contains(r.URL.Path, "/namespaces/secret/") {
			return http.StatusForbidden, metav1.StatusReasonForbidden
		}
		return 0, ""
	})
	c := s.config(EndpointSlices)
	c.Namespaces = []string{"shop", "secret"}
	l := listen(t, mustNew(t, c, nil))
	l.waitForFailure(discovery.Auth, "namespace secret")
	l.waitFor("10.5.0.2:7827")
	if l.complete > 0 {
		t.Error("the list of one namespace was reported as complete")
	}
}

func TestAPodOfAStatefulSetKeepsItsDNSName(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(podAt("cart-0", "10.5.0.1"))
	c := s.config(Pods)
	c.Address, c.ClusterDomain = hostname, "example.org"
	l := listen(t, mustNew(t, c, nil))
	l.waitFor("cart-0.cart.shop.svc.example.org:7827")
	again := podAt("cart-0", "10.5.0.77")
	again.UID = types.UID("another")
	s.remove("shop/cart-0")
	s.apply(again)
	l.wait("the new pod", func() bool { return l.known["another"].Key != "" && len(l.known) == 1 })
}

func TestATerminatingPodIsReportedAndThenWithdrawn(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.apply(podAt("cart-0", "10.5.0.1"), podAt("cart-1", "10.5.0.2"))
	l := listen(t, mustNew(t, s.config(Pods), nil))
	l.waitFor("10.5.0.1:7827", "10.5.0.2:7827")
	s.apply(deleted(podAt("cart-1", "10.5.0.2")))
	l.wait("that it is terminating", func() bool { return l.known["uid-cart-1"].Terminating == discovery.Yes })
	l.waitFor("10.5.0.1:7827")
	if l.skipped[0].What != "shop/cart-1" || l.skipped[0].Why != "the pod is terminating" {
		t.Errorf("skipped %v", l.skipped)
	}
}

func TestRefreshReportsAllPodsWithoutARequest(t *testing.T) {
	s := newServer(t)
	s.apply(sliceOf("cart-a", ip(1)))
	k := mustNew(t, s.config(EndpointSlices), nil)
	l := listen(t, k)
	l.waitFor("10.5.0.2:7827")
	before := len(s.requests())
	for want := l.complete + 1; want < 5; want++ {
		k.Refresh()
		l.wait("a complete list", func() bool { return l.complete >= want })
	}
	if after := len(s.requests()); after != before {
		t.Errorf("%d requests for five refreshes", after-before)
	}
}

func TestReviewReturnsThePermissions(t *testing.T) {
	s := newServer(t)
	k := mustNew(t, s.config(EndpointSlices), nil)
	rights, account, err := k.Review(t.Context())
	if err != nil || len(rights) != 3 || account != "shop/cart" {
		t.Fatalf("got %v, %q, %v", rights, account, err)
	}
	for _, r := range rights {
		if r.Allowed != (r.Verb != "watch") || r.Namespace != "shop" {
			t.Errorf("got %+v, want only watch to be denied", r)
		}
	}
	if role := k.MissingRoleOf(rights, account); !strings.Contains(role, "name: cart, namespace: shop") {
		t.Errorf("got the Role %s", role)
	}
}
