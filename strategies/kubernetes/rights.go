package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// verbs are the permissions that a watch needs.
var verbs = []string{"get", "list", "watch"}

// Right is a permission, and whether the API server grants it.
type Right struct {
	Verb      string `json:"verb"`
	Resource  string `json:"resource"`
	Namespace string `json:"namespace"` // "*": all namespaces
	Allowed   bool   `json:"allowed"`
	Reason    string `json:"reason,omitempty"`
}

func (r Right) String() string { return r.Verb + " " + r.Resource + " in " + r.Namespace }

// Review asks the API server which of the necessary permissions this process has, and for the name of its ServiceAccount
// ("namespace/name"). Each account may ask this about itself. account is empty if the process does not use a ServiceAccount, or if
// the server is older than Kubernetes 1.28.
func (k *Kubernetes) Review(ctx context.Context) (rights []Right, account string, err error) {
	a, err := connect(&k.cfg)
	if err != nil {
		return nil, "", err
	}
	defer a.close()
	namespaces, err := k.namespaces(a)
	if err != nil {
		return nil, "", err
	}
	client, err := a.client(authorizationv1.SchemeGroupVersion)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, ns := range namespaces {
		for _, verb := range verbs {
			review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{
				ResourceAttributes: &authorizationv1.ResourceAttributes{
					Verb: verb, Group: resources[k.cfg.Resource].Group, Resource: k.cfg.Resource, Namespace: apiNamespace(ns),
				},
			}}
			if err := client.Post().Resource("selfsubjectaccessreviews").Body(review).Do(ctx).Into(review); err != nil {
				through := a.route.through(client.Post().URL())
				return rights, "", fmt.Errorf("query the permissions of this sidecar%s: %w", through, classify(err))
			}
			rights = append(rights, Right{verb, k.cfg.Resource, ns, review.Status.Allowed, review.Status.Reason})
		}
	}
	return rights, ownAccount(ctx, a), nil
}

// ownAccount returns the ServiceAccount of this process, or an empty string if the API server does not return one.
func ownAccount(ctx context.Context, a *api) string {
	client, err := a.client(authenticationv1.SchemeGroupVersion)
	if err != nil {
		return ""
	}
	review := &authenticationv1.SelfSubjectReview{}
	if err := client.Post().Resource("selfsubjectreviews").Body(review).Do(ctx).Into(review); err != nil {
		return ""
	}
	account, ok := strings.CutPrefix(review.Status.UserInfo.Username, "system:serviceaccount:")
	if !ok {
		return ""
	}
	return strings.Replace(account, ":", "/", 1)
}

// MissingRoleOf returns the YAML of the Role that grants the missing rights to a ServiceAccount ("namespace/name"), or an empty
// string if none is missing.
func (k *Kubernetes) MissingRoleOf(rights []Right, account string) string {
	var namespaces []string
	for _, r := range rights {
		if !r.Allowed && !slices.Contains(namespaces, r.Namespace) {
			namespaces = append(namespaces, r.Namespace)
		}
	}
	if len(namespaces) == 0 {
		return ""
	}
	return Role(k.cfg.Resource, namespaces, cmp.Or(account, namespaces[0]+"/default"))
}

// Role returns the YAML of a Role and a RoleBinding for each namespace, or of a ClusterRole for all namespaces. They allow a
// ServiceAccount ("namespace/name") to watch a resource.
func Role(resource string, namespaces []string, account string) string {
	var b strings.Builder
	accountNamespace, accountName, _ := strings.Cut(account, "/")
	kind := "Role"
	if slices.Contains(namespaces, allNamespaces) {
		kind, namespaces = "ClusterRole", []string{allNamespaces}
	}
	for i, ns := range namespaces {
		in := ""
		if kind == "Role" {
			in = ", namespace: " + yamlName(ns)
		}
		if i > 0 {
			b.WriteString("---\n")
		}
		fmt.Fprintf(&b, `apiVersion: rbac.authorization.k8s.io/v1
kind: %[1]s
metadata: {name: starling-discovery%[2]s}
rules:
  - apiGroups: [%[3]q]
    resources: [%[4]s]
    verbs: [%[5]s]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: %[1]sBinding
metadata: {name: starling-discovery%[2]s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: %[1]s, name: starling-discovery}
subjects:
  - {kind: ServiceAccount, name: %[6]s, namespace: %[7]s}
`, kind, in, resources[resource].Group, resource, strings.Join(verbs, ", "), yamlName(accountName), yamlName(accountNamespace))
	}
	return b.String()
}

// apiNamespace returns a configured namespace in the form for requests.
func apiNamespace(ns string) string {
	if ns == allNamespaces {
		return metav1.NamespaceAll
	}
	return ns
}

// notText matches the names of Kubernetes that YAML can take for a number, a date, a boolean or null.
var notText = regexp.MustCompile(`^([0-9].*|y|yes|n|no|on|off|true|false|null)$`)

// yamlName quotes a name if necessary.
func yamlName(name string) string { return notText.ReplaceAllString(name, `"$1"`) }
