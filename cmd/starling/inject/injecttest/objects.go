// Package injecttest generates Kubernetes manifests for the tests of `starling inject`: valid objects of many kinds, written in the many
// ways that YAML allows.
//
// This package is not public API, and can change in any release.
package injecttest

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// An object is a map whose keys have an order. Its values are objects, lists, strings, ints, bools and nil.
type (
	object []entry
	list   []any
	entry  struct {
		key   string
		value any
	}
)

func (o *object) add(key string, value any) { *o = append(*o, entry{key, value}) }

// maker makes random objects.
type maker struct {
	*rand.Rand

	name string // of the object, its application, and its first container
}

// oneIn returns true in one of n cases.
func (m *maker) oneIn(n int) bool { return m.IntN(n) == 0 }

// pick returns one of its arguments.
func pick[T any](m *maker, choices ...T) T { return choices[m.IntN(len(choices))] }

// kinds are the kinds with pods, and their API versions.
var kinds = [][2]string{
	{"v1", "Pod"}, {"v1", "PodTemplate"}, {"v1", "ReplicationController"},
	{"apps/v1", "Deployment"}, {"apps/v1", "StatefulSet"}, {"apps/v1", "DaemonSet"}, {"apps/v1", "ReplicaSet"},
	{"batch/v1", "Job"}, {"batch/v1", "CronJob"},
}

// object returns an object that an API server accepts.
func (m *maker) object() object {
	if m.oneIn(6) {
		return m.other()
	}
	version, kind := func(k [2]string) (string, string) { return k[0], k[1] }(pick(m, kinds...))
	app := object{{"app", m.name}}
	labels := app
	if m.oneIn(2) {
		labels = append(object{{"app", m.name}}, entry{"tier", pick(m, "web", "batch")})
	}
	o := object{{"apiVersion", version}, {"kind", kind}, {"metadata", object{{"name", m.name}, {"namespace", "default"}, {"labels", labels}}}}
	template := m.template(labels, kind)
	switch kind {
	case "Pod":
		o[2].value = append(object{{"name", m.name}, {"namespace", "default"}}, m.podMetadata(labels)...)
		o.add("spec", m.pod(kind))
	case "PodTemplate":
		o.add("template", template)
	case "ReplicationController":
		o.add("spec", object{{"replicas", 2}, {"selector", app}, {"template", template}})
	case "StatefulSet":
		o.add("spec", object{{"serviceName", m.name}, {"selector", object{{"matchLabels", app}}}, {"template", template}})
	case "DaemonSet":
		o.add("spec", object{{"template", template}, {"selector", object{{"matchLabels", app}}}})
	case "Job":
		o.add("spec", object{{"backoffLimit", 3}, {"template", template}})
	case "CronJob":
		o.add("spec", object{{"schedule", "*/5 * * * *"}, {"jobTemplate", object{{"spec", object{{"template", template}}}}}})
	default:
		o.add("spec", object{{"replicas", 3}, {"selector", object{{"matchLabels", app}}}, {"template", template}})
	}
	return o
}

// other returns an object without pods.
func (m *maker) other() object {
	o := object{{"apiVersion", "v1"}}
	if m.oneIn(2) {
		o.add("kind", "Service")
		o.add("metadata", object{{"name", m.name}, {"namespace", "default"}})
		o.add("spec", object{{"selector", object{{"app", m.name}}}, {"ports", list{object{{"port", 80}, {"name", "http"}}}}})
		return o
	}
	o.add("kind", "ConfigMap")
	o.add("metadata", object{{"name", m.name}, {"namespace", "default"}})
	o.add("data", object{{"run.sh", script}, {"pod.yaml", "kind: Pod\nspec:\n  containers: [{name: a}]\n"}, {"empty", ""}})
	return o
}

// script looks like other parts of YAML.
const script = "#!/bin/sh\n# not a comment\n\n --- \nkey: value\n  indented: \"'\n"

func (m *maker) template(labels object, kind string) object {
	return object{{"metadata", m.podMetadata(labels)}, {"spec", m.pod(kind)}}
}

func (m *maker) podMetadata(labels object) object {
	switch m.IntN(5) {
	case 0:
		return object{{"annotations", pick[any](m, nil, object{})}, {"labels", labels}}
	case 1:
		return object{{"labels", labels}, {"annotations", object{{"prometheus.io/scrape", "true"}, {"owner", "Ünal #1: \"cart\""}}}}
	case 2:
		return object{{"annotations", object{{"starlingmesh.github.io/cpu-limit", "500m"}, {"starlingmesh.github.io/memory-limit", "256Mi"}}}, {"labels", labels}}
	default:
		return object{{"labels", labels}}
	}
}

func (m *maker) pod(kind string) object {
	spec := object{}
	if m.oneIn(5) {
		spec.add("serviceAccount", "default")
	}
	if m.oneIn(4) {
		spec.add("securityContext", object{{"runAsUser", pick(m, 0, 1000)}})
	}
	if m.oneIn(3) {
		spec.add("initContainers", list{m.container("first", true)})
	} else if m.oneIn(6) {
		spec.add("initContainers", pick[any](m, nil, list{}))
	}
	containers := list{m.container(m.name, false)}
	if m.oneIn(3) {
		containers = append(containers, m.container("logs", false))
	}
	spec.add("containers", containers)
	switch {
	case kind == "Job" || kind == "CronJob":
		spec.add("restartPolicy", pick(m, "Never", "OnFailure"))
	case m.oneIn(4):
		spec.add("restartPolicy", "Always")
	}
	volumes := list{object{{"name", "data"}, {"emptyDir", object{}}}}
	if m.oneIn(3) {
		volumes = append(volumes, object{{"name", "config"}, {"configMap", object{{"name", m.name}, {"defaultMode", 292}}}})
	}
	spec.add("volumes", volumes) // the containers mount data
	for _, option := range []entry{
		{"terminationGracePeriodSeconds", pick(m, 0, 1, 2, 60)}, {"hostname", "cart"}, {"hostNetwork", true}, {"automountServiceAccountToken", false},
		{"nodeSelector", object{{"kubernetes.io/os", "linux"}}}, {"tolerations", list{object{{"operator", "Exists"}}}},
		{"resources", object{{"limits", object{{"cpu", "1"}, {"memory", "256Mi"}}}}}, {"shareProcessNamespace", true},
	} {
		if m.oneIn(7) {
			spec.add(option.key, option.value)
		}
	}
	return spec
}

func (m *maker) container(name string, first bool) object {
	c := object{{"name", name}, {"image", "registry.example.com:5000/cart:v1"}}
	switch m.IntN(5) {
	case 0:
		c.add("command", list{"/bin/sh", "-c", script})
	case 1:
		c.add("args", list{"--name=cart", "a long argument with several words, and a # in it", ""})
	}
	if m.oneIn(2) {
		c.add("env", list{
			object{{"name", "PORT"}, {"value", "8080"}},
			object{{"name", "IP"}, {"valueFrom", object{{"fieldRef", object{{"fieldPath", "status.podIP"}}}}}},
		})
	} else if m.oneIn(5) {
		c.add("env", pick[any](m, nil, list{}))
	}
	if m.oneIn(2) {
		c.add("volumeMounts", list{object{{"name", "data"}, {"mountPath", "/data"}}})
	}
	if first {
		return c
	}
	if m.oneIn(2) {
		c.add("ports", list{object{{"containerPort", 8080 + len(name)}, {"name", name}}})
	}
	switch m.IntN(6) {
	case 0:
		c.add("lifecycle", object{{"preStop", object{{"exec", object{{"command", list{"/bin/sleep", "5"}}}}}}})
	case 1:
		c.add("lifecycle", object{{"postStart", object{{"exec", object{{"command", list{"/bin/true"}}}}}}})
	}
	if m.oneIn(3) {
		c.add("resources", object{{"requests", object{{"cpu", "10m"}, {"memory", "16Mi"}}}})
	}
	return c
}

// Manifests returns the text of one to three objects. The same seed always gives the same text.
func Manifests(seed uint64) string {
	r := rand.New(rand.NewPCG(seed, 0))
	w := &writer{Rand: r, eol: "\n", step: 2 + 2*r.IntN(2)}
	var text strings.Builder
	for i := range 1 + r.IntN(3) {
		m := &maker{Rand: r, name: fmt.Sprintf("cart-%d", i)}
		o := m.object()
		if m.oneIn(12) {
			o = object{{"apiVersion", "v1"}, {"kind", "List"}, {"items", list{o, (&maker{Rand: r, name: "other"}).object()}}}
		}
		text.WriteString(w.document(o, i == 0))
	}
	return w.finish(text.String())
}
