package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/cmd/starling/logging"
)

func newAgent() *cobra.Command {
	c := &cobra.Command{
		Use:   "agent",
		Short: "Run the sidecar",
		Long: `Runs the sidecar in the foreground until it receives SIGTERM, SIGQUIT or Ctrl-C. The sidecar then
finishes the calls that are running, notifies the other members that it leaves, and exits. A second
signal ends it immediately.

The sidecar reloads the configuration when a file changes, or after SIGHUP. The log level, the keys and
the list of denied nodes change immediately. For other changes, the log asks for a restart.

The sidecar needs a configuration file. "starling config init" writes one.`,
		Example: "  starling agent -c starling.yaml",
		Args:    term.NoArgs,
	}
	file := configFlag(c)
	nameWait := c.Flags().Duration("wait-for-name", 0, "if another node has the name of this one, try again for at most this long before the sidecar exits")
	c.RunE = func(c *cobra.Command, _ []string) error {
		hangups := catch(syscall.SIGHUP)
		defer signal.Stop(hangups)
		for end := time.Now().Add(*nameWait); ; {
			n, err := prepare(c, *file)
			if err != nil {
				return err
			}
			life, stop := context.WithCancel(context.WithoutCancel(c.Context()))
			go n.reloadOn(life, hangups, *file)
			err = n.run(c.Context())
			stop()
			if !n.nameInUse.Load() || time.Now().After(end) {
				return err
			}
			n.log.Warn("waiting until the other node with this name stops", "err", err)
			select {
			case <-c.Context().Done():
				return nil
			case <-time.After(time.Second):
			}
		}
	}
	return c
}

// prepare reads the configuration and creates the node, for the commands agent and run.
func prepare(c *cobra.Command, file string) (*node, error) {
	cfg, err := loadConfig(file)
	if err != nil {
		return nil, err
	}
	useCores(cfg.Cores)
	budget := useMemory()
	log := logging.New(c.ErrOrStderr(), cfg.Log)
	log.Info("starting the sidecar", "version", version())
	return newNode(c.Context(), cfg, budget, log)
}

// useCores limits the number of processor cores, unless n is 0 or GOMAXPROCS is set.
func useCores(n int) {
	if _, set := os.LookupEnv("GOMAXPROCS"); !set && n > 0 {
		runtime.GOMAXPROCS(n)
	}
}

// defaultConfigFile is the path that the container image and the Helm chart use.
const defaultConfigFile = "/etc/starling/config.yaml"

func configFlag(c *cobra.Command) *string {
	return c.Flags().StringP("config", "c", defaultConfigFile, "configuration `file`; \"-\" reads standard input")
}
