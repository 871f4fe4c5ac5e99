package inject

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	yaml "gopkg.in/yaml.v3"
	"k8s.io/apimachinery/pkg/api/resource"
)

// This file chooses the resources of the sidecar so that the pod stays valid and keeps its QoS class. The admission
// policy of the chart has the same rules.

// A computeResource is a resource that decides the QoS class.
type computeResource struct {
	name       string
	leastLimit string // with less, the sidecar does not start, and so neither does the application
	guaranteed string // the limit in a Guaranteed pod, if neither the chart nor an annotation sets one
}

var computeResources = []computeResource{{"cpu", "10m", "250m"}, {"memory", "16Mi", "128Mi"}}

// fitResources changes the resources of a sidecar for a pod, and returns what the author of the pod should know.
func (p *Pod) fitResources(pod, sidecar *yaml.Node) (notes []string) {
	shared, guaranteed := find(pod, "spec", "resources") != nil, p.isGuaranteed(find(pod, "spec"))
	annotated := func(name, least string) string {
		v := word(pod, "metadata", "annotations", annotationPrefix+name)
		switch {
		case v == "":
		case shared:
			notes = append(notes, fmt.Sprintf("the annotation %s is ignored, because the pod sets spec.resources", name))
		case compare(v, least) < 0:
			notes = append(notes,
				fmt.Sprintf("the annotation %s is ignored: %.40q is not a quantity of at least %s", name, v, least))
		default:
			return v
		}
		return ""
	}
	for _, r := range computeResources {
		ownRequest, ownLimit := annotated(r.name+"-request", "0"), annotated(r.name+"-limit", r.leastLimit)
		request := cmp.Or(ownRequest, word(sidecar, "resources", "requests", r.name))
		limit := cmp.Or(ownLimit, word(sidecar, "resources", "limits", r.name))
		if guaranteed {
			limit = cmp.Or(limit, r.guaranteed)
		}
		conflict := limit != "" && compare(request, limit) > 0
		if conflict && (ownRequest != "" || ownLimit == "") {
			limit = request
		}
		if conflict || guaranteed {
			request = limit
		}
		setResource(sidecar, "requests", r.name, request)
		setResource(sidecar, "limits", r.name, limit)
	}
	switch {
	case shared:
		remove(sidecar, "resources") // its share is not in the limits of the whole pod
	case guaranteed:
		notes = append(notes, fmt.Sprintf(
			"to keep the pod Guaranteed, the sidecar requests its limits: %s of CPU and %s of memory",
			word(sidecar, "resources", "limits", "cpu"), word(sidecar, "resources", "limits", "memory")))
	}
	return notes
}

// isGuaranteed reports whether the containers of the application give a pod the QoS class Guaranteed.
func (p *Pod) isGuaranteed(spec *yaml.Node) bool {
	for _, c := range slices.DeleteFunc(containersOf(spec), p.isSidecar) {
		for _, r := range computeResources {
			limit := word(c, "resources", "limits", r.name)
			request := cmp.Or(word(c, "resources", "requests", r.name), limit)
			if compare(limit, "0") <= 0 || compare(request, limit) != 0 {
				return false
			}
		}
	}
	return true
}

// hugeExponent matches quantities such as 1e999999999, whose comparison would compute every digit.
var hugeExponent = regexp.MustCompile(`[eE][-+]?[0-9]{3}`)

// compare compares two quantities. If one of them is invalid, the result is -1.
func compare(a, b string) int {
	if hugeExponent.MatchString(a) || hugeExponent.MatchString(b) {
		return -1
	}
	x, errA := resource.ParseQuantity(a)
	y, errB := resource.ParseQuantity(b)
	if errA != nil || errB != nil {
		return -1
	}
	return x.Cmp(y)
}

func setResource(sidecar *yaml.Node, kind, name, value string) {
	if value == word(sidecar, "resources", kind, name) {
		return
	}
	if find(sidecar, "resources") == nil {
		set(sidecar, "resources", &yaml.Node{Kind: yaml.MappingNode})
	}
	setIn(find(sidecar, "resources"), kind, name, scalar("!!str", value))
}
