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
var podNames = []struct {
	kind    string
	pattern *regexp.Regexp
}{
	{"deployment", regexp.MustCompile(`^(.+)-[4-9bcdf]{6,10}-[b-df-hj-np-tv-xz24-9]{5}$`)},
	{"", regexp.MustCompile(`^(.+)-[b-df-hj-np-tv-xz24-9]{5}$`)},
	{"statefulset", regexp.MustCompile(`^(.+)-[0-9]+$`)},
}

// A generated name has at most podNameMax characters. Kubernetes cuts its prefix to prefixMax, which removes a part of the
// hash of a Deployment, or even a part of its name.
const podNameMax, prefixMax = 63, 58

var cutHash = regexp.MustCompile(`-[4-9bcdf]{0,10}$`)

// workloadOf returns the workload of a pod.
func workloadOf(pod, namespace string) Workload {
	for _, name := range podNames {
		if match := name.pattern.FindStringSubmatch(pod); match != nil {
			return Workload{Kind: name.kind, Name: match[1], Namespace: namespace}
		}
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
