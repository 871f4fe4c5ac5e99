package kubernetes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/transport"
	"k8s.io/client-go/util/connrotation"
	"k8s.io/client-go/util/flowcontrol"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

const (
	connectTimeout = 10 * time.Second
	requestTimeout = 30 * time.Second // for the header of a watch, and for all of another request
)

// resources contains the API group of each resource that can be watched.
var resources = map[string]schema.GroupVersion{EndpointSlices: discoveryv1.SchemeGroupVersion, Pods: corev1.SchemeGroupVersion}

// scheme contains only the types that this package uses, to keep the binary small.
var scheme = func() *runtime.Scheme {
	s := runtime.NewScheme()
	for gv, types := range map[schema.GroupVersion][]runtime.Object{
		discoveryv1.SchemeGroupVersion:      {&discoveryv1.EndpointSlice{}, &discoveryv1.EndpointSliceList{}},
		corev1.SchemeGroupVersion:           {&corev1.Pod{}, &corev1.PodList{}},
		authorizationv1.SchemeGroupVersion:  {&authorizationv1.SelfSubjectAccessReview{}},
		authenticationv1.SchemeGroupVersion: {&authenticationv1.SelfSubjectReview{}},
	} {
		s.AddKnownTypes(gv, types...)
		metav1.AddToGroupVersion(s, gv)
	}
	return s
}()

// api is a connection to the API server.
type api struct {
	config    *rest.Config
	http      *http.Client
	conns     *connrotation.Dialer
	route     route
	namespace string // of this pod, or of the context in the kubeconfig
}

// CheckFiles reads the kubeconfig and the files that it names, and returns their errors. The files of a ServiceAccount exist only in the pod.
func (c Config) CheckFiles() error {
	if c.Kubeconfig == "" {
		return nil
	}
	a, err := connect(&c)
	if err == nil {
		a.close()
	}
	return err
}

// connect reads the credentials. It does not open a connection.
func connect(c *Config) (*api, error) {
	read := fromServiceAccount
	if c.Kubeconfig != "" {
		read = fromKubeconfig
	}
	config, namespace, err := read(c)
	if err == nil {
		err = checkServer(config)
	}
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "%w", err)
	}
	config.UserAgent = "starling"
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	config.ContentType = runtime.ContentTypeProtobuf
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	config.RateLimiter = flowcontrol.NewTokenBucketRateLimiter(float32(c.QPS), c.Burst)
	config.WarningHandler = rest.NoWarnings{}
	if file := config.BearerTokenFile; file != "" {
		// By default, client-go reads the file once a minute. This token source also reads it when the server rejects the token.
		config.Wrap(transport.ResettableTokenSourceWrapTransport(transport.NewCachedFileTokenSource(file)))
		config.BearerToken, config.BearerTokenFile = "", ""
	}

	// client-go would keep its own transport until the process ends.
	a := &api{config: config, namespace: namespace, route: routeOf(config)}
	a.conns = connrotation.NewDialer((&net.Dialer{Timeout: connectTimeout, KeepAlive: 30 * time.Second}).DialContext)
	tlsConfig, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "read the certificates for the API server: %w", err)
	}
	t := followAuthority(config, tlsConfig, func(c *tls.Config) *http.Transport {
		return utilnet.SetTransportDefaults(&http.Transport{
			Proxy: a.route.proxy, TLSHandshakeTimeout: connectTimeout, TLSClientConfig: c,
			ResponseHeaderTimeout: requestTimeout, MaxIdleConnsPerHost: 2, DialContext: a.conns.DialContext,
		})
	})
	wrapped, err := rest.HTTPWrappersForConfig(config, reportingTransport{t, a.route})
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "read the credentials for the API server: %w", err)
	}
	a.http = &http.Client{Transport: loginTransport{
		next: wrapped, hasPlugin: config.ExecProvider != nil, running: make(chan struct{}, max(1, len(c.Namespaces))),
		route: a.route,
	}}
	return a, nil
}

type unreachableKey struct{}

// untilUnreachable returns a context that is canceled, with the error as its cause, when one of its requests gets no response. Without it,
// Watch of client-go retries ten times after a timeout or a closed connection, and then returns an empty watch and no error.
func untilUnreachable(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	return context.WithValue(ctx, unreachableKey{}, cancel), func() { cancel(nil) }
}

// reportingTransport cancels the contexts of untilUnreachable.
type reportingTransport struct {
	next  http.RoundTripper
	route route
}

// RoundTrip implements [http.RoundTripper].
func (t reportingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if cancel, ok := r.Context().Value(unreachableKey{}).(context.CancelCauseFunc); ok && err != nil {
		cancel(fmt.Errorf("no response%s from the API server at %s: %w", t.route.through(r.URL), r.URL.Host, err))
	}
	return response, err //nolint:wrapcheck // the HTTP client checks the error
}

// WrappedRoundTripper lets client-go close idle connections.
func (t reportingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// close closes all connections.
func (a *api) close() {
	a.conns.CloseAll()
	utilnet.CloseIdleConnectionsFor(a.http.Transport)
}

// client returns a client for an API group.
func (a *api) client(gv schema.GroupVersion) (*rest.RESTClient, error) {
	config := rest.CopyConfig(a.config)
	config.GroupVersion = &gv
	config.APIPath = "/apis"
	if gv.Group == "" {
		config.APIPath = "/api"
	}
	client, err := rest.RESTClientForConfigAndClient(config, a.http)
	if err != nil {
		return nil, discovery.Classed(discovery.Misconfigured, "invalid address of the API server: %w", err)
	}
	return client, nil
}

func fromServiceAccount(c *Config) (config *rest.Config, namespace string, err error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, "", errors.New("the sidecar does not run in a pod (KUBERNETES_SERVICE_HOST is not set); set kubeconfig to use it outside of Kubernetes")
	}
	token, ca := filepath.Join(c.ServiceAccount, "token"), filepath.Join(c.ServiceAccount, "ca.crt")
	for _, file := range []string{token, ca} {
		if _, err := userfile.Read(file, userfile.PEMMax); err != nil {
			return nil, "", fmt.Errorf("no ServiceAccount token is mounted: %w; set automountServiceAccountToken: true for the pod, or mount a projected token and set service_account to its directory", err)
		}
	}
	name, _ := userfile.ReadSecret(filepath.Join(c.ServiceAccount, "namespace")) // without the file, namespaces is required
	return &rest.Config{
		Host:            "https://" + net.JoinHostPort(host, port),
		CAFile:          ca,
		BearerTokenFile: token,
	}, name, nil
}

func fromKubeconfig(c *Config) (config *rest.Config, namespace string, err error) {
	text, err := userfile.ReadText(c.Kubeconfig, userfile.KubeconfigMax)
	if err != nil {
		return nil, "", fmt.Errorf("kubeconfig: %w", err)
	}
	file, err := clientcmd.Load(text)
	if err != nil {
		return nil, "", fmt.Errorf("kubeconfig %s: %w", c.Kubeconfig, err)
	}
	for _, cluster := range file.Clusters { // relative paths begin at the file
		cluster.LocationOfOrigin = c.Kubeconfig
	}
	for _, user := range file.AuthInfos {
		user.LocationOfOrigin = c.Kubeconfig
	}
	if err := clientcmd.ResolveLocalPaths(file); err != nil {
		return nil, "", fmt.Errorf("kubeconfig %s: %w", c.Kubeconfig, err)
	}
	selected := clientcmd.NewNonInteractiveClientConfig(*file, c.Context, &clientcmd.ConfigOverrides{}, nil)
	if config, err = selected.ClientConfig(); err != nil {
		return nil, "", fmt.Errorf("kubeconfig %s: %w", c.Kubeconfig, err)
	}
	namespace, _, err = selected.Namespace()
	return config, namespace, err
}

// checkServer rejects a configuration with which another server could impersonate the API server.
func checkServer(c *rest.Config) error {
	if c.Insecure {
		return errors.New("kubeconfig: insecure-skip-tls-verify is not supported; set certificate-authority instead")
	}
	u, err := url.Parse(c.Host)
	if err != nil {
		return fmt.Errorf("kubeconfig: server: %w", err)
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme != "https" && u.Hostname() != "localhost" && !ip.IsLoopback() {
		return fmt.Errorf("kubeconfig: server %s must use https, because it is not on this machine", c.Host)
	}
	return nil
}
