package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/starlingmesh/starling/internal/base/human"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/config"
)

func newConfig(more ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   "config",
		Short: "Create, validate, show and explain a configuration file",
	}
	c.AddCommand(newConfigValidate(), newConfigShow(), newConfigExplain(), newConfigSchema())
	c.AddCommand(more...)
	return c
}

func newConfigValidate() *cobra.Command {
	c := &cobra.Command{
		Use:   "validate FILE",
		Short: "Check a configuration file for errors",
		Long: `Lists up to 50 errors in a configuration file with their lines and keys. It also reads the secrets,
certificates, key rings, routes and address lists that the file names. FILE "-" reads standard input.
The certificate must not have expired. With identity: per_node, it must match name, if that is set.
A missing or invalid file is only a warning if the sidecar can start without it. The exit code is 2 if there is an error.`,
		Example: "  starling config validate starling.yaml\n  starling config validate -c starling.yaml",
	}
	strict := c.Flags().Bool("strict", false, "report an error also for a file that the sidecar can start without")
	onConfigFile(c, func(file string, cfg config.Config, err error) error {
		known, _ := errors.AsType[config.Problems](err)
		var problems config.Problems
		for _, p := range cfg.CheckFiles(file, known) {
			if *strict || slices.Contains(known, p) || !cfg.StartsDespite(p) {
				problems = append(problems, p)
			} else {
				fmt.Fprintf(c.ErrOrStderr(), "warning: %s\n", p)
			}
		}
		for _, p := range cfg.CertificateWarnings(file) {
			fmt.Fprintf(c.ErrOrStderr(), "warning: %s\n", p)
		}
		if len(problems) > 0 {
			return term.Exit{Code: term.Usage, Err: problems}
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(c.OutOrStdout(), "%s is valid: cluster %s, %s\n", file, cfg.Cluster, human.Count(len(cfg.Discovery.Sources), "discovery source", "discovery sources"))
		return nil
	})
	return c
}

func newConfigShow() *cobra.Command {
	c := &cobra.Command{
		Use:   "show FILE",
		Short: "Print the effective configuration, without secrets",
		Long: `Prints every key as a sidecar on this machine would use it: with the defaults, the values of environment
variables, and the routes of forward_file. Secrets are replaced by [redacted]. FILE "-" reads standard input.`,
		Example: "  starling config show starling.yaml",
	}
	onConfigFile(c, func(_ string, cfg config.Config, err error) error {
		if err != nil {
			return err
		}
		if cfg.Name, err = cfg.NodeName(); err != nil {
			return err
		}
		cfg.Admin.Socket, cfg.API.Mode = cfg.AdminSocket(), cfg.API.SocketMode()
		_, err = io.WriteString(c.OutOrStdout(), cfg.Redacted())
		return err
	})
	return c
}

// onConfigFile makes a command load the file that its argument or the flag --config names, and pass the result to run.
func onConfigFile(c *cobra.Command, run func(file string, cfg config.Config, err error) error) {
	flag := c.Flags().StringP("config", "c", "", "the configuration `file`; replaces FILE")
	c.Args = cobra.MaximumNArgs(1)
	c.RunE = func(c *cobra.Command, args []string) error {
		file := *flag
		if (file == "") == (len(args) == 0) {
			return term.Usagef("specify exactly one configuration file: `%s FILE` or -c FILE", c.CommandPath())
		}
		if len(args) == 1 {
			file = args[0]
		}
		cfg, err := awaitConfig(c.Context(), file)
		printWarnings(c.ErrOrStderr(), cfg)
		return run(file, cfg, err)
	}
}

// printWarnings prints the warnings about a configuration.
func printWarnings(w io.Writer, cfg config.Config) {
	for _, p := range cfg.Warnings {
		fmt.Fprintf(w, "warning: %s\n", p)
	}
}

// awaitConfig is like loadConfig, but returns when ctx ends, because the file can be standard input or a pipe.
func awaitConfig(ctx context.Context, file string) (config.Config, error) {
	return term.AwaitInput(ctx, func() (config.Config, error) { return loadConfig(file) })
}

// loadConfig reads a configuration file. If the file has mistakes, the exit code is that of a wrong command line.
func loadConfig(file string) (config.Config, error) {
	cfg, err := config.Load(file)
	if errors.Is(err, fs.ErrNotExist) {
		return cfg, fmt.Errorf("%w; specify a configuration file with -c FILE, or create one with `starling config init --cluster NAME > FILE`", err)
	}
	if config.IsProblem(err) {
		return cfg, term.Exit{Code: term.Usage, Err: err}
	}
	return cfg, err
}

func newConfigExplain() *cobra.Command {
	return &cobra.Command{
		Use:     "explain [KEY]",
		Short:   "Describe a configuration key, or list all keys",
		Example: "  starling config explain tuning.peers\n  starling config explain discovery.sources.dns",
		Args:    cobra.MaximumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			var paths []string
			for _, k := range config.Keys() {
				paths = append(paths, k.Path)
			}
			return paths, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				listKeys(c.OutOrStdout(), config.Keys())
				return nil
			}
			k, err := config.Explain(args[0])
			if err != nil {
				return term.Exit{Code: term.Usage, Err: err}
			}
			explain(c.OutOrStdout(), k)
			return nil
		},
	}
}

func explain(w io.Writer, k config.Key) {
	fmt.Fprintf(w, "%s: %s\n\n%s\n\n", k.Path, k.Type, k.Text())
	if allowed := k.Allowed(); allowed != "" {
		fmt.Fprintf(w, "Allowed: %s\n", allowed)
	}
	if k.Section {
		listKeys(w, config.Children(k))
		return
	}
	if k.Default != "" {
		fmt.Fprintf(w, "Default: %s\n", k.Default)
	}
	if eg := k.Example(); eg != "" {
		fmt.Fprintf(w, "Example: %s: %s\n", k.Name, eg)
	}
}

func listKeys(w io.Writer, keys []config.Key) {
	t := term.NewTable("key", "default", "allowed")
	for _, k := range keys {
		t.Row(k.Path, k.Default, k.Allowed())
	}
	t.Write(w)
}

func newConfigSchema() *cobra.Command {
	return &cobra.Command{
		Use:     "schema",
		Short:   "Print the JSON schema of the configuration, for editors and CI",
		Example: "  starling config schema > starling.schema.json",
		Args:    term.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := c.OutOrStdout().Write(config.Schema())
			return err
		},
	}
}

func newConfigInit() *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Print a configuration file to start with",
		Long:  "Prints a configuration file to start with. The file takes the pre-shared key from the variable STARLING_KEY.",
		Example: "  starling config init --cluster shop > starling.yaml\n" +
			"  export STARLING_KEY=$(starling keygen)    # once; give all nodes the same key",
		Args: term.NoArgs,
	}
	cluster := c.Flags().String("cluster", "", "`name` of the cluster")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := config.CheckCluster(*cluster); err != nil {
			return term.Exit{Code: term.Usage, Err: fmt.Errorf("--cluster: %w", err)}
		}
		fmt.Fprint(c.OutOrStdout(), config.Example(*cluster))
		return nil
	}
	return c
}

// redactedConfig returns a configuration file without secrets. The errors in a file are not shown, because they can contain values.
func redactedConfig(file string) (string, error) {
	cfg, err := config.Load(file)
	if config.IsProblem(err) {
		return "# This file has errors; see `starling config validate`. Invalid values are replaced by defaults.\n" + cfg.Redacted(), nil
	}
	return cfg.Redacted(), err
}
