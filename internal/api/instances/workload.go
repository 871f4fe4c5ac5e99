package instances

import (
	"regexp"
	"strings"
)

// Workload identifies the controller of a pod. The zero value means that it is unknown.
type Workload struct {
	Kind      string // "deployment", "statefulset", or empty for a DaemonSet or Job
	Name      string
	Namespace string
}

// Kubernetes names a pod after its controller. Endpoint slices have only this name, so reading the workload from it needs
// no permission for pods. The suffixes use the alphabets of rand.String and rand.SafeEncodeString in k8s.io/apimachinery.
const (
	randomLetters = "bcdfghjklmnpqrstvwxz2456789"
	hashLetters   = "456789bcdf"
	digits        = "0123456789"
)

// cutSuffix removes a hyphen and a suffix of least to most letters of an alphabet from a name. A regular expression
// would need most of the time for a table.
func cutSuffix(name, alphabet string, least, most int) (rest string, ok bool) {
	rest, ok = strings.CutSuffix(strings.TrimRight(name, alphabet), "-")
	letters := len(name) - len(rest) - 1
	return rest, ok && rest != "" && letters >= least && letters <= most
}

// A generated name has at most podNameMax characters. Kubernetes cuts its prefix to prefixMax, which removes a part of the
// hash of a Deployment, or even a part of its name.
const podNameMax, prefixMax = 63, 58

var cutHash = regexp.MustCompile(`-[4-9bcdf]{0,10}$`)

// workloadOf returns the workload of a pod.
func workloadOf(pod, namespace string) Workload {
	if owner, ok := cutSuffix(pod, randomLetters, 5, 5); ok {
		if name, ok := cutSuffix(owner, hashLetters, 6, 10); ok {
			return Workload{Kind: "deployment", Name: name, Namespace: namespace}
		}
		return Workload{Name: owner, Namespace: namespace}
	}
	if name, ok := cutSuffix(pod, digits, 1, len(pod)); ok {
		return Workload{Kind: "statefulset", Name: name, Namespace: namespace}
	}
	if len(pod) == podNameMax {
		return Workload{Kind: "deployment", Name: cutHash.ReplaceAllString(pod[:prefixMax], ""), Namespace: namespace}
	}
	return Workload{}
}

// kinds has the spellings of kubectl.
var kinds = map[string]string{
	"deployment": "deployment", "deployments": "deployment", "deploy": "deployment",
	"statefulset": "statefulset", "statefulsets": "statefulset", "sts": "statefulset",
	"daemonset": "", "daemonsets": "", "ds": "",
}

// ValidWorkload reports whether text has the form [KIND/]NAME[.NAMESPACE].
func ValidWorkload(text string) bool {
	kind, name, hasKind := strings.Cut(text, "/")
	_, known := kinds[strings.ToLower(kind)]
	return !hasKind || known && name != ""
}

// is reports whether text, which has passed ValidWorkload, names the workload.
func (w Workload) is(text string) bool {
	kind, name, hasKind := strings.Cut(text, "/")
	if !hasKind {
		name = text
	} else if kinds[strings.ToLower(kind)] != w.Kind {
		return false
	}
	if len(w.Name) == prefixMax {
		return strings.HasPrefix(name, w.Name)
	}
	return w.Name != "" && (name == w.Name || name == w.Name+"."+w.Namespace)
}
