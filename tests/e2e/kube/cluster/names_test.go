package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// Two teams install a release in their own namespaces, with the commands of the documentation. Their pods are one cluster. A release
// with default values is a separate cluster.
func TestReleasesInSeveralNamespacesAreOneClusterIfTheyShallBe(t *testing.T) {
	shop, checkout := newWorld(t), newWorld(t)
	shop.follow(severalNamespaces, "## With a release in each namespace", "", "shop", shop.ns, "checkout", checkout.ns)
	cart := "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: cart}\nspec:\n  selector: {matchLabels: {app: cart}}\n  template:\n" +
		"    metadata: {labels: {app: cart}}\n    spec:\n" + podSpec("serve")
	var all []string
	for _, w := range []*world{shop, checkout} {
		w.follow(readme, "### With starling inject", cart)
		w.kubectl("rollout", "status", "deployment/cart", "--timeout="+patience.String())
		all = append(all, w.pods("app=cart")[0].Name+"."+w.ns)
	}
	for _, w := range []*world{shop, checkout} {
		pod := w.pods("app=cart")[0].Name
		w.await("the pods of both releases are one cluster", func() error {
			m, err := w.members(pod)
			if err == nil {
				err = wantAll(m, "alive", all)
			}
			return err
		})
	}
	checkout.install("birds", "demo.replicas=1")
	checkout.awaitMembers("a release with default values is alone", names(checkout.pods(demo)))
	shop.follow(severalNamespaces, "## Check the result", "", "shop", shop.ns, "POD", shop.pods("app=cart")[0].Name)
}

const statefulSet = `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
`

// A node does not respond, and its pod is deleted by force. The pod still runs when Kubernetes starts its successor, which has the same
// name, on another node. The sidecar of the successor must not exit.
func TestTheSuccessorOfAForceDeletedPodWaitsForTheOldOne(t *testing.T) {
	w := newWorld(t)
	w.install("starling", "demo.enabled=false")
	w.apply(w.inject(statefulSet + podSpec("serve")))
	w.kubectl("rollout", "status", "statefulset/db", "--timeout="+patience.String())
	old := w.pods("app=db")[0]
	node := w.node(old.Spec.NodeName)
	w.kubectl("cordon", node.Name)
	node.Kubelet.Pause()
	t.Cleanup(func() {
		node.Kubelet.Resume()
		_ = it.Kubectl(context.WithoutCancel(t.Context()), "uncordon", node.Name).Run() // only later tests need it
	})
	w.kubectl("delete", "pod", old.Name, "--force", "--wait=false")
	w.await("the successor waits", func() error {
		log, err := w.tryKubectl("logs", old.Name, "-c", "starling")
		if err == nil && !strings.Contains(log, "waiting until the other node with this name stops") {
			err = errors.New(log)
		}
		return err
	})
	node.Kubelet.Resume()
	w.kubectl("rollout", "status", "statefulset/db", "--timeout="+patience.String())
	successor := w.pods("app=db")[0]
	if successor.UID == old.UID || successor.Status.InitContainerStatuses[0].RestartCount > 0 {
		t.Errorf("the pod %s was %s, and its sidecar was restarted %d times; want another pod and no restart",
			successor.UID, old.UID, successor.Status.InitContainerStatuses[0].RestartCount)
	}
	w.awaitMembers("the successor is a member", names(w.pods("app=db")))
	w.awaitReady()
}
