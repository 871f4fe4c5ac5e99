package kubernetes

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/starlingmesh/starling/discovery"
)

func statusError(reason metav1.StatusReason, text string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Reason: reason, Message: text}}
}

func TestEachErrorHasItsClassAndNoneMeansAnEmptyList(t *testing.T) {
	k := mustNew(t, configOf(t, ""), nil)
	for err, want := range map[error]discovery.Class{
		statusError(metav1.StatusReasonForbidden, ""):       discovery.Auth,
		statusError(metav1.StatusReasonUnauthorized, ""):    discovery.Auth,
		statusError(metav1.StatusReasonNotFound, ""):        discovery.NotFound,
		statusError(metav1.StatusReasonTooManyRequests, ""): discovery.Throttled,
		statusError(metav1.StatusReasonTimeout, ""):         discovery.Timeout,
		statusError(metav1.StatusReasonServerTimeout, ""):   discovery.Timeout,
		statusError(metav1.StatusReasonBadRequest, ""):      discovery.Misconfigured,
		statusError(metav1.StatusReasonInvalid, ""):         discovery.Misconfigured,
		statusError(metav1.StatusReasonInternalError, ""):   discovery.Unavailable,

		x509.UnknownAuthorityError{}:                         discovery.Auth,
		x509.HostnameError{Certificate: &x509.Certificate{}}: discovery.Auth,
		context.DeadlineExceeded:                             discovery.Timeout,
	} {
		explained := k.explain(err, []string{"shop"})
		if discovery.ClassOf(classify(err)) != want || discovery.ClassOf(explained) != want {
			t.Errorf("%#v has the class %v, want %v", err, discovery.ClassOf(classify(err)), want)
		}
		if discovery.MeansEmpty(explained) || (MissingRole(explained) != "") != apierrors.IsForbidden(err) {
			t.Errorf("%#v counts as an empty list, or has the wrong Role %q", err, MissingRole(explained))
		}
	}
}

func TestEachMissingRoleIsLoggedOnceForTheAccountInTheError(t *testing.T) {
	var log strings.Builder
	k := mustNew(t, configOf(t, ""), slog.New(slog.NewTextHandler(&log, nil)))

	for _, text := range []string{"denied", "denied", `User "system:serviceaccount:pay:cart" cannot list`} {
		_ = k.explain(statusError(metav1.StatusReasonForbidden, text), []string{"shop"})
	}

	for _, account := range []string{"name: default, namespace: shop", "name: cart, namespace: pay"} {
		if n := strings.Count(log.String(), account); n != 1 {
			t.Errorf("the log has %d Roles with %s:\n%s", n, account, &log)
		}
	}
}

func TestTheRoleCoversEachNamespaceWithAMissingRightOnce(t *testing.T) {
	k := mustNew(t, configOf(t, ""), nil)
	granted := Right{Namespace: "open", Allowed: true}
	if role := k.MissingRoleOf([]Right{granted}, ""); role != "" {
		t.Errorf("no right is missing, but got\n%s", role)
	}

	role := k.MissingRoleOf([]Right{granted, {Namespace: "a"}, {Namespace: "a"}, {Namespace: "b"}}, "")
	if strings.Count(role, "---\n") != 3 || strings.Count(role, "name: default, namespace: a}") != 2 {
		t.Errorf("want two Roles with bindings for a/default, got\n%s", role)
	}
	role = Role(Pods, []string{"a", allNamespaces}, "a/cart")
	if strings.Count(role, "kind: ClusterRole\n") != 1 || strings.Count(role, "namespace:") != 1 {
		t.Errorf("want one ClusterRole without a namespace, got\n%s", role)
	}
}

func TestAReviewFailsWithoutTheRightsButNotWithoutTheAccount(t *testing.T) {
	for name, c := range map[string]struct {
		path     string // of the requests that get the response
		response string // empty: status 404
		rights   int
	}{
		"no rights":                          {"selfsubjectaccessreviews", "", 0},
		"a server before 1.28":               {"selfsubjectreviews", "", 3},
		"a user who is not a ServiceAccount": {"selfsubjectreviews", `{"status": {"userInfo": {"username": "a:b"}}}`, 3},
	} {
		s := newServer(t)
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !strings.HasSuffix(r.URL.Path, c.path):
				s.ServeHTTP(w, r)
			case c.response == "":
				http.NotFound(w, r)
			default:
				w.Header().Set("Content-Type", "application/json")
				_, _ = w.Write([]byte(c.response))
			}
		}))
		t.Cleanup(front.Close)

		rights, account, err := sourceFor(t, "server: "+front.URL).Review(t.Context())

		if len(rights) != c.rights || account != "" || (err == nil) != (c.rights > 0) {
			t.Errorf("%s: got %v, %q and %v", name, rights, account, err)
		}
	}
}

func TestUnusableCredentialsEndTheSourceAndAReviewAndFailTheCheckOfFiles(t *testing.T) {
	const secure = "server: https://localhost:1"
	for want, file := range map[string]string{
		"no such file":          "/missing/kubeconfig",
		"no configuration":      writeFile(t, t.TempDir(), "kubeconfig", "{apiVersion: v1, kind: Config}"),
		"yaml":                  writeKubeconfig(t, "]", ""),
		"/missing/ca.crt":       writeKubeconfig(t, secure+", certificate-authority: /missing/ca.crt", ""),
		"kubeconfig: server":    writeKubeconfig(t, "server: 'https://a b'", ""),
		"read the certificates": writeKubeconfig(t, secure+", certificate-authority-data: eA==", ""),
	} {
		k := mustNew(t, configOf(t, "kubeconfig: '"+file+"'"), nil)
		_, _, reviewErr := k.Review(t.Context())
		for _, err := range []error{k.cfg.CheckFiles(), reviewErr, k.Run(t.Context(), nil)} {
			wantText(t, err, want)
		}
	}
	if err := errors.Join(Default().CheckFiles(), sourceFor(t, "server: https://api.test").cfg.CheckFiles()); err != nil {
		t.Errorf("outside of a pod, or with a usable kubeconfig: %v", err)
	}
}

func TestASourceThatIsStoppedWhileItReadsTheCredentialsHasNoError(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := mustNew(t, configOf(t, "kubeconfig: /missing"), nil).Run(ctx, nil); err != nil {
		t.Error(err)
	}
}
