package cluster

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestFromThreePodsToThirtyAndBack(t *testing.T) {
	w := newWorld(t)
	w.install("birds", "demo.replicas=3")
	three := names(w.pods(demo))
	w.awaitMembers("three members", three)
	thirty := w.scale(30)
	w.awaitMembers("thirty members, as an old one and others see them", thirty, append(three[:1], thirty[:4]...)...)
	_, err := w.starling(thirty[0], "await", "30", "--serving", "demo.echo", "--timeout", "2m")
	w.must("wait for the applications", err)
	out, err := w.starling(thirty[0], "multicall", "demo.echo", "hello", "--timeout", "20s")
	w.must("ask everybody", err)
	w.must("thirty replies", wantAll(table(out, "NODE", "VERDICT"), "replied", thirty))
	w.figures(demo)
	left := w.scale(3)
	w.awaitMembers("three members again", left)
	gone, err := w.members(left[0], "--gone")
	w.must("ask for the members", err)
	states := map[string]int{}
	for _, s := range gone {
		states[s]++
	}
	t.Logf("members by status: %v", states)
	if states["alive"] != 3 || states["left"] != 27 {
		t.Errorf("%v, want 3 alive and 27 that left", gone)
	}
}

// scale changes the number of pods of the demo. It returns the pods when all of them are ready and the others are deleted.
func (w *world) scale(n int) []string {
	w.t.Helper()
	w.kubectl("scale", "deployment/birds-starling-demo", "--replicas", strconv.Itoa(n))
	w.await(fmt.Sprintf("%d pods are ready", n), func() error {
		list, err := it.Admin().CoreV1().Pods(w.ns).List(w.t.Context(), metav1.ListOptions{LabelSelector: demo})
		if err != nil {
			return err
		}
		ready := slices.DeleteFunc(slices.Clone(list.Items), func(p corev1.Pod) bool { return !isReady(&p) })
		if len(ready) != n || len(list.Items) != n {
			return fmt.Errorf("%d of %d are ready", len(ready), len(list.Items))
		}
		return nil
	})
	return names(w.pods(demo))
}

// The clusters have the same key and addresses from the same range, and one of them discovers the other. Only their names differ.
func TestTwoReleasesInOneNamespaceNeverMerge(t *testing.T) {
	w := newWorld(t)
	w.install("red", "demo.replicas=3")
	w.install("blue", "demo.replicas=3", "security.existingSecret=red-starling-key",
		"config.discovery.sources[0].kind=kubernetes", "config.discovery.sources[0].name=theirs",
		"config.discovery.sources[0].services[0]=red-starling", "config.discovery.sources[0].port=starling")
	red, blue := names(w.pods(demo+",app.kubernetes.io/instance=red")), names(w.pods(demo+",app.kubernetes.io/instance=blue"))
	w.awaitMembers("red knows red", red)
	w.awaitMembers("blue knows blue", blue)
	w.await("blue was refused by red", func() error {
		for _, p := range blue {
			if logs := w.kubectl("logs", p, "-c", "starling"); strings.Contains(logs, "cannot connect to the node at this address") {
				return nil
			}
		}
		return fmt.Errorf("no log of %v contains the rejection", blue)
	})
	for _, p := range append(red, blue...) {
		w.kubectl("delete", "pod", p, "--wait=false") // new pods get addresses of the same range, including addresses of deleted pods
	}
	w.await("all pods are replaced", func() error {
		reds, blues := w.pods(demo+",app.kubernetes.io/instance=red"), w.pods(demo+",app.kubernetes.io/instance=blue")
		if len(reds) != len(red) || len(blues) != len(blue) {
			return fmt.Errorf("%d red and %d blue pods", len(reds), len(blues))
		}
		red, blue = names(reds), names(blues)
		return nil
	})
	w.awaitReady()
	w.awaitMembers("red knows red, after all were replaced", red)
	w.awaitMembers("blue knows blue, after all were replaced", blue)
}
