package cli

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/inject"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// Inject is `starling inject`.
func Inject() *cobra.Command {
	c := &cobra.Command{
		Use:   "inject",
		Short: "Add the sidecar to Kubernetes manifests",
		Long: `Reads Kubernetes manifests and writes them to standard output with the sidecar container added to
every Pod, Deployment, StatefulSet, DaemonSet, ReplicaSet, Job and CronJob. The rest of the text stays
as it is, with comments and formatting. If a manifest already has the sidecar, it is replaced.

The pods use the ConfigMap, Secret and Service of a release of the Helm chart, so install the chart
first. They keep their own ServiceAccount. If you changed the chart's values, pass the pod definition
of your release with --pod:

  kubectl get configmap starling -o jsonpath='{.data.pod\.yaml}' > pod.yaml

"kubectl starling inject" reads the pod definition itself.`,
		Example: "  helm install starling charts/starling --set demo.enabled=false\n" +
			"  starling inject -f cart.yaml | kubectl apply -f -\n" +
			"  kubectl get deploy cart -o yaml | starling inject --release cart --container cart | kubectl apply -f -\n" +
			"  starling inject --pod pod.yaml -f cart.yaml",
		Args: term.NoArgs,
	}
	file := c.Flags().StringP("filename", "f", "-", "`file` with the manifests; \"-\" reads standard input")
	release := c.Flags().String("release", "starling", "`name` of the Helm release whose configuration the pods use")
	pod := c.Flags().String("pod", "", "`file` with the value of pod.yaml from the release's ConfigMap; replaces --release")
	image := c.Flags().String("image", "", "`image` of the sidecar (default: the image in the chart)")
	pull := c.Flags().String("pull-policy", "", "pull `policy` of the sidecar's image: Always, IfNotPresent or Never (default: the policy in the chart)")
	kube := c.Flags().String("kube-version", "1.30", "oldest `version` of Kubernetes that must accept the manifests")
	only := c.Flags().StringSlice("container", nil, "`names` of the containers that use the sidecar and get its socket (default: all)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *pod != "" && c.Flags().Changed("release") {
			return term.Usagef("--pod and --release cannot be used together")
		}
		p, err := term.AwaitInput(c.Context(), func() (inject.Pod, error) { return podOf(*release, *pod) })
		if err != nil {
			return err
		}
		p.SetImage(*image, *pull)
		if err := p.SetKubeVersion(*kube); err != nil {
			return term.Usagef("--kube-version: %v", err)
		}
		manifests, err := ReadInput(c, *file, userfile.ManifestsMax)
		if err != nil {
			return fmt.Errorf("read the manifests: %w", err)
		}
		var out bytes.Buffer // all or nothing: half a manifest must not be applied
		changes, err := p.Inject(bytes.NewReader(manifests), &out, *only)
		if err != nil {
			return err
		}
		ReportChanges(c.ErrOrStderr(), changes, p.Needs())
		_, err = c.OutOrStdout().Write(out.Bytes())
		return err
	}
	return c
}

func podOf(release, file string) (inject.Pod, error) {
	if file == "" {
		if release == "" {
			return inject.Pod{}, term.Usagef("--release is empty: specify the name of the Helm release")
		}
		return inject.ForRelease(release)
	}
	text, err := userfile.Read(file, userfile.ConfigMax)
	if err != nil {
		return inject.Pod{}, fmt.Errorf("read the pod definition: %w", err)
	}
	return inject.Parse(text)
}

// ReportChanges prints what was changed. The manifests go to standard output.
func ReportChanges(w io.Writer, changes []inject.Change, needs string) {
	if len(changes) == 0 {
		fmt.Fprintln(w, "starling: the manifests contain no pod; they were copied unchanged")
	}
	injected := false
	for _, c := range changes {
		if len(c.Containers) > 0 {
			injected = true
			fmt.Fprintf(w, "starling: %s: added the sidecar; containers that can use it: %s\n", c.Object, strings.Join(c.Containers, ", "))
		} else {
			fmt.Fprintf(w, "starling: %s: no sidecar added\n", c.Object)
		}
		for _, n := range c.Notes {
			fmt.Fprintf(w, "  note: %s\n", n)
		}
	}
	if injected && needs != "" {
		fmt.Fprintf(w, "starling: the pods start only if their namespace has the ConfigMap %s of the Helm release; check it with: kubectl get configmap %s\n", needs, needs)
	}
}
