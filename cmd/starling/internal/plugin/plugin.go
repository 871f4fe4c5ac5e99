// Package plugin has the commands of `kubectl starling`. They run on the machine of an operator, and reach the sidecars
// only through the API server, with the permissions of the kubeconfig. Most of them run the command of the same name
// in a sidecar, so that command and sidecar always have the same version.
package plugin

import (
	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
)

// Name is the name of the binary under which kubectl finds the plugin.
const Name = "kubectl-starling"

// A plugin is one run of the program.
type plugin struct {
	line []string // the command line without the program

	kubeconfig, context, namespace, release, pod string // flags
}

// Configure turns a root command without subcommands into that of the plugin. line is the command line without the
// program.
func Configure(root *cobra.Command, line []string) {
	root.Use = Name
	root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl starling"}
	root.Short = "Operate Starling on Kubernetes"
	root.Long = `Operates the Starling cluster in a namespace, with the permissions of your kubeconfig. Most commands
choose a pod, and run the command of the same name in its sidecar.`
	root.Example = `  kubectl starling inject deployment/cart      # add the sidecar
  kubectl starling check -n shop               # find pods that need attention
  kubectl starling multicall cache.clear       # call a method on every pod
  kubectl starling page                        # open the web UI`
	root.CompletionOptions.DisableDefaultCmd = true

	p, f := &plugin{line: line}, root.PersistentFlags()
	f.StringVar(&p.kubeconfig, "kubeconfig", "", "`path` of the kubeconfig (default: $KUBECONFIG, then ~/.kube/config)")
	f.StringVar(&p.context, "context", "", "`name` of the context in the kubeconfig")
	f.StringVarP(&p.namespace, "namespace", "n", "", "`namespace` of the pods (default: that of the context)")
	f.StringVar(&p.release, "release", "", "`name` of the Helm release, if the namespace has several")

	root.AddCommand(p.check(), p.debug(), p.inject(), p.page())
	for _, c := range []*cobra.Command{cli.Members(), cli.Multicall(), cli.State(), cli.Status(), cli.Top()} {
		p.makeRemote(c)
		root.AddCommand(c)
	}
}

func (p *plugin) podFlag(c *cobra.Command) {
	c.Flags().StringVar(&p.pod, "pod", "", "`name` of the pod whose sidecar runs the command (default: one that is ready)")
}
