package kube

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/yaml"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/strategies/kubernetes"
)

// three pods are sufficient for most tests. The fourth pod is created later, to check that the source still detects changes.
var (
	four          = newPods(4)
	three, fourth = four[:3], four[3]
)

// begin starts a lookout that is connected to the API server through a wire, and waits until it has found three pods.
func begin(t *testing.T, user func(*world) api.AuthInfo) (*world, *lookout, *wire) {
	t.Helper()
	w, line := newWorld(t), newWire(t)
	w.allow()
	w.serve(service)
	w.start(three...)
	w.awaitEndpoints()
	l := w.look(w.config(w.kubeconfig(line.url(), user(w))))
	l.want(three...)
	return w, l, line
}

// awaitEndpoints waits until Kubernetes lists a pod. After an earlier test has stopped the API server, the controller
// for EndpointSlices can pause for a minute.
func (w *world) awaitEndpoints() {
	w.t.Helper()
	w.await("the controller has written an endpoint", 2*time.Minute, func() error {
		list, err := w.api.DiscoveryV1().EndpointSlices(w.ns).List(w.t.Context(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, slice := range list.Items {
			if len(slice.Endpoints) > 0 {
				return nil
			}
		}
		return fmt.Errorf("%d slices have none", len(list.Items))
	})
}

// newsArrive checks that the source discovers one more pod, and that no pod was lost.
func (w *world) newsArrive(l *lookout) {
	w.t.Helper()
	w.start(fourth)
	l.want(four...)
	l.wantNobodyLost()
}

func TestWithoutARoleTheLogPrintsTheOneThatIsMissing(t *testing.T) {
	t.Parallel()
	for _, resource := range []string{kubernetes.EndpointSlices, kubernetes.Pods} {
		t.Run(resource, func(t *testing.T) {
			w := newWorld(t)
			w.serve(service)
			w.start(three...)
			c := w.config(w.kubeconfig(control.URL(), w.asAccount()))
			if c.Resource = resource; resource == kubernetes.Pods {
				c.Services, c.LabelSelector = nil, "app="+service
			}
			l := w.look(c)
			l.wantFailure(discovery.Auth, 0)
			role := roleIn(t, l.log())
			t.Logf("the Role in the log: %+v", role.Rules)
			w.grant(role)
			l.want(three...) // without a restart
			w.newsArrive(l)
		})
	}
}

// roleIn returns the Role that the log contains.
func roleIn(t *testing.T, log string) *rbacv1.Role {
	t.Helper()
	at := strings.Index(log, "apiVersion: rbac.authorization.k8s.io/v1")
	if at < 0 {
		t.Fatalf("the log has no Role:\n%s", log)
	}
	text := strings.ReplaceAll(log[at:], `\n`, "\n")
	text = strings.ReplaceAll(text, `\"`, `"`)
	first, _, _ := strings.Cut(text, "---")
	role := &rbacv1.Role{}
	if err := yaml.UnmarshalStrict([]byte(first), role); err != nil {
		t.Fatalf("read the Role of the log: %v\n%s", err, first)
	}
	role.Namespace = "" // grant sets the namespace of the test
	return role
}

func TestAForbiddenWatchLosesNobody(t *testing.T) {
	t.Parallel()
	w, l, line := begin(t, (*world).asAccount)
	w.must("take the Role away", w.api.RbacV1().RoleBindings(w.ns).Delete(t.Context(), "watch-peers", metav1.DeleteOptions{}))
	w.must("and the other half", w.api.RbacV1().Roles(w.ns).Delete(t.Context(), "watch-peers", metav1.DeleteOptions{}))
	line.cut() // the API server checks permissions only when a watch starts
	l.wantFailure(discovery.Auth, 0)
	w.allow()
	w.newsArrive(l)
}

func TestAWatchOfAForgottenPastLosesNobody(t *testing.T) {
	w, l, line := begin(t, (*world).asAccount)
	then, err := w.api.DiscoveryV1().EndpointSlices(w.ns).List(t.Context(), metav1.ListOptions{})
	w.must("list the slices", err)
	release := line.stall() // the lookout must not receive the following changes
	defer release()
	w.start(fourth)
	control.APIServer.Kill() // its cache contains recent changes, but a new process must read them from etcd
	_, err = control.Compact(t.Context())
	w.must("compact etcd", err)
	w.must("start the API server", control.StartAgain(t.Context(), control.APIServer))

	watch, err := w.api.DiscoveryV1().EndpointSlices(w.ns).Watch(t.Context(), metav1.ListOptions{ResourceVersion: then.ResourceVersion})
	if err == nil {
		e := <-watch.ResultChan()
		watch.Stop()
		err = errors.FromObject(e.Object)
	}
	t.Logf("the response to a watch from the old revision: %v", err)
	if !errors.IsGone(err) && !errors.IsResourceExpired(err) {
		t.Fatal("want 410 Gone")
	}
	release()
	line.cut()
	l.wantWithin(2*time.Minute, four...) // the backoff has grown while the API server was down
	l.wantNobodyLost()
}

func TestAnExpiredTokenLosesNobodyAndANewOneIsTakenUp(t *testing.T) {
	t.Parallel()
	const life = 5 * time.Second
	var file, token string
	w, l, line := begin(t, func(w *world) api.AuthInfo {
		file = filepath.Join(t.TempDir(), "token")
		var err error
		token, err = control.TokenFor(t.Context(), w.ns, account, life)
		w.must("make a token", err)
		w.must("write it", os.WriteFile(file, []byte(token), 0o600))
		return api.AuthInfo{TokenFile: file}
	})
	somebody := w.client(w.kubeconfig(control.URL(), api.AuthInfo{Token: token}))
	w.await("the API server refuses the token", patience, func() error { // the API server caches the result of an authentication for 10 s
		_, err := somebody.DiscoveryV1().EndpointSlices(w.ns).List(t.Context(), metav1.ListOptions{})
		if !errors.IsUnauthorized(err) {
			return fmt.Errorf("it says %v", err) //nolint:errorlint // nil, too
		}
		return nil
	})
	line.cut() // the API server does not end a watch when its token expires
	l.wantFailure(discovery.Auth, 0)
	w.start(fourth)
	next := file + ".next"
	w.must("write a new token", os.WriteFile(next, []byte(w.token()), 0o600))
	w.must("put it in place, as a kubelet does", os.Rename(next, file))
	l.want(four...)
	l.wantNobodyLost()
}

func TestAnAPIServerThatStandsStillForAMinuteLosesNobody(t *testing.T) {
	w, l, _ := begin(t, (*world).asAccount)
	control.APIServer.Pause()
	timer := time.NewTimer(time.Minute) // longer than the grace period, and longer than the client waits for a response on a silent connection
	defer timer.Stop()
	<-timer.C
	control.APIServer.Resume()
	w.newsArrive(l)
}

func TestEtcdKilledAndBackLosesNobody(t *testing.T) {
	w, l, line := begin(t, (*world).asAccount)
	control.Etcd.Kill()
	line.cut()
	// The API server is running, but cannot read from etcd. The strategy must not treat its errors as an empty result.
	w.await("the API server cannot read", patience, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := w.api.CoreV1().Pods(w.ns).List(ctx, metav1.ListOptions{})
		if err == nil {
			return fmt.Errorf("it can")
		}
		return nil
	})
	line.cut()
	w.must("start etcd", control.StartAgain(t.Context(), control.Etcd))
	w.await("the API server is well", patience, func() error { return control.APIServes(t.Context()) })
	w.newsArrive(l)
}

func TestAStalledWatchIsNoticedAndReplaced(t *testing.T) {
	t.Parallel()
	w, l, line := begin(t, (*world).asAccount)
	release := line.stall()
	defer release() // runs only after the checks
	w.start(fourth)
	l.wantWithin(2*time.Minute, four...) // client-go pings a silent connection after 30 s, and waits 15 s for the answer
	l.wantNobodyLost()
}
