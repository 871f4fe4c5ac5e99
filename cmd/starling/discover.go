package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/health"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/strategies/kubernetes"
)

func newDiscover() *cobra.Command {
	c := &cobra.Command{
		Use:   "discover [SOURCE]",
		Short: "Query the discovery sources once and show the addresses they return",
		Long: `Queries each discovery source of the configuration once and lists the addresses that it returns,
and those that it skips with the reason. It does not need a running sidecar and does not change one.

SOURCE selects one source: its name in the configuration, or a complete source in the syntax of the
configuration.`,
		Example: `  starling discover -c starling.yaml
  starling discover '{kind: dns, names: [cart.shop.svc.cluster.local]}'`,
		Args: cobra.MaximumNArgs(1),
	}
	file := configFlag(c)
	timeout := c.Flags().Duration("timeout", 10*time.Second, "how long to wait for all sources together")
	output := term.OutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		cfg, blocks, err := chosenSources(c.Context(), *file, args)
		if err != nil {
			return err
		}
		printWarnings(c.ErrOrStderr(), cfg)
		sources, err := node.QuerySources(cfg, blocks, node.NewLogger(c.ErrOrStderr(), config.Log{Level: "warn", Format: "text"}).Logger)
		if err != nil {
			return term.Exit{Code: term.Usage, Err: err}
		}
		ctx, cancel := context.WithTimeout(c.Context(), *timeout)
		defer cancel()
		err = querySources(ctx, c.OutOrStdout(), *output, sources)
		return cmp.Or(c.Context().Err(), err)
	}
	return c
}

// chosenSources returns the sources to query: all in the configuration, one of them, or one that is written on the command line.
func chosenSources(ctx context.Context, file string, args []string) (config.Config, []config.Source, error) {
	if len(args) == 1 && strings.Contains(args[0], ":") {
		c, err := config.Parse("SOURCE", []byte("discovery: {sources: ["+args[0]+"]}"))
		if err != nil {
			return c, nil, term.Exit{Code: term.Usage, Err: err}
		}
		return c, c.Discovery.Sources, nil
	}
	c, err := awaitConfig(ctx, file)
	if err != nil {
		return c, nil, err
	}
	if len(args) == 0 {
		return c, c.Discovery.Sources, nil
	}
	var names []string
	for _, s := range c.Discovery.Sources {
		if s.Label() == args[0] {
			return c, []config.Source{s}, nil
		}
		names = append(names, s.Label())
	}
	return c, nil, term.Usagef("%s has no discovery source %q; its sources are: %s", file, args[0], strings.Join(names, ", "))
}

// querySources queries each source and prints the result. If a query fails, it returns an error after all queries.
func querySources(ctx context.Context, w io.Writer, format string, sources []discovery.Source) error {
	type result struct {
		Source string          `json:"source"`
		Found  discovery.Found `json:"found"`
		Error  string          `json:"error,omitempty"`
	}
	results := []result{}
	failed := 0
	for _, s := range sources {
		found, err := discovery.Look(ctx, s.Strategy)
		r := result{Source: s.Name, Found: found}
		if err != nil {
			r.Error = err.Error()
			failed++
		}
		results = append(results, r)
		if format != "json" {
			printFound(w, s.Name, found, err)
			printRights(w, s, err)
		}
	}
	if format == "json" {
		if err := term.WriteJSON(w, "discovery", results); err != nil {
			return err
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d discovery sources failed", failed, len(sources))
	}
	return nil
}

// printRights prints the permissions that a source needs, if the query failed for lack of them.
func printRights(w io.Writer, s discovery.Source, err error) {
	if err == nil || discovery.ClassOf(err) != discovery.Auth || s.Describe == nil {
		return
	}
	for _, right := range s.Describe().Rights {
		fmt.Fprintln(w, "  required permission: "+right)
	}
}

func printFound(w io.Writer, source string, found discovery.Found, err error) {
	if err != nil {
		term.Fprintf(w, "%s: %v (%s)\n", source, err, discovery.ClassOf(err))
		fmt.Fprint(w, kubernetes.MissingRole(err))
	}
	if found.Kind == "" {
		return
	}
	term.Fprintf(w, "%s: %s (%s list)\n", source, human.Count(len(found.Candidates), "address", "addresses"), found.Kind)
	t := term.NewTable("address", "host", "ready", "labels")
	for _, c := range found.Candidates {
		labels := make([]string, 0, len(c.Labels))
		for _, k := range slices.Sorted(maps.Keys(c.Labels)) {
			labels = append(labels, k+"="+c.Labels[k])
		}
		t.Row(strings.Join(c.Addrs, " "), c.Host, c.Ready, strings.Join(labels, " "))
	}
	for _, s := range found.Skipped {
		t.Row(s.What, term.Paint("skipped: "+s.Why, term.Yellow), "", "")
	}
	t.Write(w)
}

// checkTimeout limits the time to query one source.
const checkTimeout = 5 * time.Second

// checkSources queries each source of a configuration once, and checks its permissions. `starling check` shows the results.
func checkSources(ctx context.Context, file string) ([]*starlingv1.Finding, error) {
	cfg, err := awaitConfig(ctx, file)
	if err != nil {
		return nil, err
	}
	sources, err := node.QuerySources(cfg, cfg.Discovery.Sources, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	var findings []*starlingv1.Finding
	for _, s := range sources {
		if k, ok := s.Strategy.(*kubernetes.Kubernetes); ok {
			findings = append(findings, checkRights(ctx, s.Name, k))
		}
		findings = append(findings, checkSource(ctx, s))
	}
	return findings, nil
}

func checkSource(ctx context.Context, s discovery.Source) *starlingv1.Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	f := &starlingv1.Finding{What: "discovery source " + s.Name + " can be queried"}
	found, err := discovery.Look(ctx, s.Strategy)
	if err != nil {
		f.Saw, f.Fix = err.Error(), "run `starling discover -c FILE "+s.Name+"` for details"
		return f
	}
	if len(found.Addressless) > 0 {
		failed := health.Addressless(s.Name, found.Addressless)
		return &starlingv1.Finding{What: failed.What, Saw: failed.Saw, Fix: failed.Fix}
	}
	f.Ok, f.Saw = true, fmt.Sprintf("%s, %d skipped", human.Count(len(found.Candidates), "address", "addresses"), len(found.Skipped))
	return f
}

func checkRights(ctx context.Context, name string, k *kubernetes.Kubernetes) *starlingv1.Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	f := &starlingv1.Finding{What: "discovery source " + name + " has its permissions"}
	rights, account, err := k.Review(ctx)
	if err != nil {
		f.Saw, f.Fix = err.Error(), "make sure that this machine can reach the Kubernetes API server"
		return f
	}
	var missing []string
	for _, r := range rights {
		if !r.Allowed {
			missing = append(missing, r.String())
		}
	}
	if f.Ok = len(missing) == 0; f.Ok {
		f.Saw = fmt.Sprintf("all %d permissions granted", len(rights))
		return f
	}
	f.Saw = "missing permissions: " + strings.Join(missing, ", ")
	f.Fix = "apply this manifest with `kubectl apply -f -`"
	if account == "" {
		f.Fix += " after you have inserted the name of the pod's ServiceAccount"
	}
	f.Fix += ":\n" + k.MissingRoleOf(rights, account)
	return f
}
