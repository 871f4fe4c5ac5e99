package plugin

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestARewrittenImageIsNotOld(t *testing.T) {
	podWith := func(image, definition string) (*corev1.Pod, corev1.PodTemplateSpec) {
		c := cluster{t: t}
		c.add("p", "n")
		pod := &c.pods[0]
		pod.Spec.InitContainers[0].Image = image
		pod.Annotations[definitionAnnotation] = definition
		return pod, corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec}
	}
	r := &release{ConfigMap: &corev1.ConfigMap{}}
	_, r.pod = podWith("starling:2", "now")
	for _, c := range []struct{ image, definition, template, want string }{
		{"mirror:5000/starling:2", "now", "starling:2", ""},
		{"starling:2@sha256:7", "now", "", ""},
		{"starling@sha256:7", "now", "starling:2", ""},
		{"starling@sha256:7", "earlier", "starling:2", hasImage},
		{"other/starling:2", "now", "other/starling:2", hasImage},
		{"starling:1", "now", "starling:2", hasImage},
		{"starling:1", "now", "", hasImage},
	} {
		var spec workloadSpec
		if c.template != "" {
			_, spec.Template = podWith(c.template, "now")
		}
		fix := repairs{release: r, known: map[workload]*workloadSpec{{"deployment", "cart"}: &spec}}
		pod, _ := podWith(c.image, c.definition)
		if got, _ := r.compare(fix.asSubmitted(t.Context(), pod)); got != c.want {
			t.Errorf("%+v: the pod fails %q", c, got)
		}
	}
}
