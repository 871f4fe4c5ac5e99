package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // the providers that a kubeconfig can name, such as oidc
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

const (
	// clusterLabel has the name of the release's resources in each pod of its cluster.
	clusterLabel = "starlingmesh.github.io/cluster"
	// sidecarName is the name of the sidecar's container.
	sidecarName = "starling"
	// fieldManager is the owner of the fields that the plugin changes. Helm names it in a conflict.
	fieldManager = "kubectl-starling"
	// requestTime is the default of --request-timeout.
	requestTime = 30 * time.Second
)

// A namespace is a namespace of a Kubernetes cluster, as the flags select it.
type namespace struct {
	*plugin

	name    string
	timeout time.Duration // of each request, except for streams
	config  *rest.Config
	client  *rest.RESTClient
}

// connect reads the kubeconfig. It sends no request.
func (p *plugin) connect() (*namespace, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = p.kubeconfig
	timeout, err := clientcmd.ParseTimeout(p.overrides.Timeout)
	if err != nil || timeout < 0 {
		return nil, term.Usagef("invalid value %q for --request-timeout: write a duration such as 5s", p.overrides.Timeout)
	}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &p.overrides)
	config, err := loader.ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		return nil, errors.New("no kubeconfig was found; set KUBECONFIG or --kubeconfig")
	}
	if err != nil {
		return nil, fmt.Errorf("read the kubeconfig: %w", err)
	}
	name, _, err := loader.Namespace()
	if err != nil {
		return nil, fmt.Errorf("read the kubeconfig: %w", err)
	}
	scheme := runtime.NewScheme() // only for errors; the typed clients would add 15 MB
	metav1.AddToGroupVersion(scheme, corev1.SchemeGroupVersion)
	config.GroupVersion, config.APIPath = &corev1.SchemeGroupVersion, "/api"
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	config.WarningHandler, config.QPS = rest.NoWarnings{}, 50
	client, err := rest.RESTClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("use the kubeconfig: %w", err)
	}
	return &namespace{plugin: p, name: name, timeout: cmp.Or(timeout, requestTime), config: config, client: client}, nil
}

// send sends a request for the namespace, and decodes the response.
func (n *namespace) send(ctx context.Context, r *rest.Request, into any) error {
	return n.decode(ctx, r.Namespace(n.name), into)
}

// decode sends a request, and decodes the response.
func (n *namespace) decode(ctx context.Context, r *rest.Request, into any) error {
	result := r.Timeout(n.timeout).Do(ctx)
	if err := result.Error(); err != nil {
		return err
	}
	body, err := result.Raw()
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// choose returns the one of the names that --release stands for. kind describes what has the names.
func (n *namespace) choose(names []string, kind string) (string, error) {
	switch {
	case slices.Contains(names, n.release):
		return n.release, nil
	case n.release != "" && slices.Contains(names, inject.Fullname(n.release)):
		return inject.Fullname(n.release), nil
	case len(names) == 0:
		return "", fmt.Errorf("the namespace %s has no %s of Starling; select another one with -n", n.name, kind)
	case n.release == "" && len(names) == 1:
		return names[0], nil
	default:
		return "", term.Usagef("the namespace %s has %s of these releases: %s; select one with --release",
			n.name, kind, strings.Join(names, ", "))
	}
}

// listPods returns the pods that match a label selector and have not completed.
func (n *namespace) listPods(ctx context.Context, selector string) ([]*corev1.Pod, error) {
	var list corev1.PodList
	if err := n.send(ctx, n.client.Get().Resource("pods").Param("labelSelector", selector), &list); err != nil {
		return nil, fmt.Errorf("list the pods: %w", err)
	}
	var pods []*corev1.Pod
	for i := range list.Items {
		if pod := &list.Items[i]; pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			pods = append(pods, pod)
		}
	}
	return pods, nil
}

// findRelease returns the ConfigMap of the release, which has the definition of its pods.
func (n *namespace) findRelease(ctx context.Context) (*corev1.ConfigMap, error) {
	var list corev1.ConfigMapList
	r := n.client.Get().Resource("configmaps").Param("labelSelector", "helm.sh/chart")
	if err := n.send(ctx, r, &list); err != nil {
		return nil, fmt.Errorf("list the ConfigMaps: %w", err)
	}
	releases := map[string]*corev1.ConfigMap{}
	for i := range list.Items {
		if m := &list.Items[i]; strings.Contains(m.Data["pod.yaml"], clusterLabel) {
			releases[m.Name] = m
		}
	}
	name, err := n.choose(slices.Sorted(maps.Keys(releases)), "ConfigMaps")
	return releases[name], err
}
