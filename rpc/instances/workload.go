package instances

import (
	"regexp"
	"strings"
)

// workload identifies the pods of one controller. The zero value means that it is unknown.
type workload struct{ kind, name, namespace string }

// The kinds of workloads. The pods of a Job are named like those of a DaemonSet.
const (
	deployment  = "deployment"
	statefulSet = "statefulset"
	daemonSet   = "daemonset"
)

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

// The hash in the name of a Deployment's pod has at most hashMax letters. Fewer than hashMin are very rare, and would
// be taken for the end of a name such as cart-db.
const hashMin, hashMax = 6, 10

// workloadOf guesses the workload of a pod. Pods of one workload get the same result, but it can have another name.
func workloadOf(pod, namespace string) workload {
	if owner, ok := cutSuffix(pod, randomLetters, 5, 5); ok {
		if name, ok := cutSuffix(owner, hashLetters, hashMin, hashMax); ok {
			return workload{deployment, name, namespace}
		}
		return workload{daemonSet, owner, namespace}
	}
	if name, ok := cutSuffix(pod, digits, 1, len(pod)); ok {
		return workload{statefulSet, name, namespace}
	}
	if len(pod) == podNameMax {
		return workload{deployment, cutHash.ReplaceAllString(pod[:prefixMax], ""), namespace}
	}
	return workload{}
}

// kinds has the spellings of kubectl.
var kinds = map[string]string{
	"deployment": deployment, "deployments": deployment, "deploy": deployment,
	"statefulset": statefulSet, "statefulsets": statefulSet, "sts": statefulSet,
	"daemonset": daemonSet, "daemonsets": daemonSet, "ds": daemonSet,
}

// ValidWorkload reports whether text has the form [KIND/]NAME[.NAMESPACE].
func ValidWorkload(text string) bool {
	kind, name, hasKind := strings.Cut(text, "/")
	_, known := kinds[strings.ToLower(kind)]
	return !hasKind || known && name != ""
}

// belongsTo reports whether the instance is a pod of the workload in text, which has passed ValidWorkload.
func (i *Instance) belongsTo(text string) bool {
	if i.Record != nil && i.Record.Pod != "" {
		return isPodOf(i.Record.Pod, i.Record.Namespace, text)
	}
	// Sources omit pods, for example terminating ones. The chart names a node POD or POD.NAMESPACE. The name of a pod
	// can have dots, too.
	for at, letter := range i.Name {
		if letter == '.' && isPodOf(i.Name[:at], i.Name[at+1:], text) {
			return true
		}
	}
	return i.Member != nil && isPodOf(i.Name, "", text)
}

func isPodOf(pod, namespace, text string) bool {
	kind, name, hasKind := strings.Cut(text, "/")
	if !hasKind {
		kind, name = "", text
	}
	kind = kinds[strings.ToLower(kind)]
	short, hasNamespace := strings.CutSuffix(name, "."+namespace)
	return isNamedAfter(pod, kind, name) || hasNamespace && isNamedAfter(pod, kind, short)
}

// isNamedAfter reports whether a workload can give a pod its name. An empty kind stands for each one.
func isNamedAfter(pod, kind, name string) bool {
	may := func(k string) bool { return kind == "" || kind == k }
	ordinal, hasName := strings.CutPrefix(pod, name+"-")
	if hasName && may(statefulSet) && consistsOf(ordinal, digits, 1, len(pod)) {
		return true
	}
	at := max(len(pod)-5, 0)
	prefix, isCut := pod[:at], at == prefixMax
	if kind == statefulSet || !consistsOf(pod[at:], randomLetters, 5, 5) {
		return false
	}
	if isCut && strings.HasPrefix(name+"-", prefix) {
		return true // nothing is left that shows the kind
	}
	rest, isOwn := strings.CutPrefix(prefix, name+"-")
	hash, isWhole := strings.CutSuffix(rest, "-")
	switch {
	case !isOwn:
		return false
	case rest == "":
		return may(daemonSet)
	case isWhole:
		return may(deployment) && consistsOf(hash, hashLetters, hashMin, hashMax)
	default:
		return may(deployment) && isCut && consistsOf(hash, hashLetters, 1, hashMax)
	}
}

func consistsOf(text, alphabet string, least, most int) bool {
	return len(text) >= least && len(text) <= most && strings.Trim(text, alphabet) == ""
}
