package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/idle"
)

// A workload is a Deployment, a StatefulSet or a DaemonSet. These replace their pods when their template changes.
type workload struct{ kind, name string }

// workloadKinds has the names that kubectl accepts for the kinds of workloads.
var workloadKinds = map[string]string{
	"deployment": "deployment", "deployments": "deployment", "deploy": "deployment",
	"statefulset": "statefulset", "statefulsets": "statefulset", "sts": "statefulset",
	"daemonset": "daemonset", "daemonsets": "daemonset", "ds": "daemonset",
}

// parseWorkload reads a text such as deployment/cart.
func parseWorkload(text string) (w workload, ok bool) {
	kind, name, _ := strings.Cut(text, "/")
	w = workload{workloadKinds[strings.TrimSuffix(strings.ToLower(kind), ".apps")], name}
	return w, w.kind != "" && w.name != ""
}

func (w workload) String() string { return w.kind + "/" + w.name }

// in directs a request to the workload.
func (w workload) in(r *rest.Request) *rest.Request {
	return r.AbsPath("/apis/apps/v1").Resource(w.kind + "s").Name(w.name)
}

func (p *plugin) inject() *cobra.Command {
	c := &cobra.Command{
		Use:   "inject [KIND/NAME...]",
		Short: "Add the sidecar of the release to workloads or manifests",
		Long: `Adds the sidecar as the Helm release in the namespace defines it. An existing sidecar is replaced.

With arguments, the command changes these Deployments, StatefulSets or DaemonSets, and Kubernetes replaces their
pods. Without arguments, it reads manifests, prints them with the sidecar, and changes nothing.`,
		Example: "  kubectl starling inject deployment/cart\n  kubectl starling inject -f cart.yaml | kubectl apply -f -",
	}
	file := c.Flags().StringP("filename", "f", "-", "`file` with the manifests; \"-\" reads standard input")
	only := c.Flags().StringSlice("container", nil, "`names` of the containers that get the socket (default: all)")
	wait := c.Flags().Duration("wait", 0, "wait until the new pods are ready, for at most this long")
	c.RunE = func(c *cobra.Command, args []string) error {
		var workloads []workload
		for _, arg := range args {
			w, ok := parseWorkload(arg)
			if !ok || c.Flags().Changed("filename") {
				return term.Usagef("invalid argument %q: use deployment/NAME, statefulset/NAME or daemonset/NAME, "+
					"or else -f with a manifest", arg)
			}
			workloads = append(workloads, w)
		}
		n, err := p.connect()
		if err != nil {
			return err
		}
		release, err := n.findRelease(c.Context())
		if err != nil {
			return err
		}
		definition, err := inject.Parse([]byte(release.Data["pod.yaml"]))
		if err != nil {
			return fmt.Errorf("read the ConfigMap %s: %w", release.Name, err)
		}
		if len(workloads) == 0 {
			return printInjected(c, &definition, *file, *only)
		}
		for _, w := range workloads {
			changes, err := n.injectInto(c.Context(), w, &definition, *only)
			if err != nil {
				return fmt.Errorf("change %s: %w", w, err)
			}
			cli.ReportChanges(c.ErrOrStderr(), changes, "")
			if len(changes) > 0 && changes[0].IsFirst {
				fmt.Fprintf(c.ErrOrStderr(), "starling: until the next rollout, `kubectl rollout undo %s%s` removes the "+
					"sidecar; Helm does not remove it\n", w, n.flags())
			}
		}
		if *wait > 0 {
			return n.awaitRollouts(c.Context(), workloads, time.Now().Add(*wait))
		}
		return nil
	}
	return c
}

func printInjected(c *cobra.Command, definition *inject.Pod, file string, only []string) error {
	manifests, err := readInput(c, file)
	if err != nil {
		return fmt.Errorf("read the manifests: %w", err)
	}
	changes, err := definition.Inject(manifests, c.OutOrStdout(), only)
	if err != nil {
		return err
	}
	cli.ReportChanges(c.ErrOrStderr(), changes, "")
	return nil
}

// injectInto adds the sidecar to the template of a workload.
func (n *namespace) injectInto(ctx context.Context, w workload, p *inject.Pod, only []string) ([]inject.Change, error) {
	var before json.RawMessage
	if err := n.send(ctx, w.in(n.client.Get()), &before); err != nil {
		return nil, err
	}
	var text bytes.Buffer
	changes, err := p.Inject(bytes.NewReader(before), &text, only)
	if err != nil {
		return nil, err
	}
	var after struct {
		Metadata struct {
			Generation int64 `json:"generation"`
		} `json:"metadata"`
		Spec struct {
			Template json.RawMessage `json:"template"`
		} `json:"spec"`
	}
	if err := json.Unmarshal(text.Bytes(), &after); err != nil {
		return nil, err
	}
	// The test fails if another client has changed the specification. Changes of the status do not count.
	patch := fmt.Appendf(nil, `[{"op": "test", "path": "/metadata/generation", "value": %d},
		{"op": "replace", "path": "/spec/template", "value": %s}]`, after.Metadata.Generation, after.Spec.Template)
	request := w.in(n.client.Patch(types.JSONPatchType)).Param("fieldManager", fieldManager).Body(patch)
	return changes, n.send(ctx, request, &struct{}{})
}

// A rollout has the fields of a workload that show how far its pods are replaced.
type rollout struct {
	Metadata struct{ Generation int64 }
	Spec     struct{ Replicas int }
	Status   struct {
		ObservedGeneration                       int64
		Replicas, UpdatedReplicas, ReadyReplicas int
		// A DaemonSet has these instead.
		DesiredNumberScheduled, UpdatedNumberScheduled, NumberReady int
	}
}

func (r *rollout) finished() bool {
	s, want := r.Status, r.Spec.Replicas
	return s.ObservedGeneration >= r.Metadata.Generation &&
		s.Replicas == want && s.UpdatedReplicas == want && s.ReadyReplicas == want &&
		s.UpdatedNumberScheduled == s.DesiredNumberScheduled && s.NumberReady == s.DesiredNumberScheduled
}

func (n *namespace) awaitRollouts(ctx context.Context, workloads []workload, end time.Time) error {
	for len(workloads) > 0 {
		var r rollout
		w := workloads[0]
		if err := n.send(ctx, w.in(n.client.Get()), &r); err != nil {
			return fmt.Errorf("wait for %s: %w", w, err)
		}
		if r.finished() {
			workloads = workloads[1:]
			continue
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s is changed, but its pods are not ready; run `kubectl starling check%s`", w, n.flags())
		}
		if err := idle.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}
