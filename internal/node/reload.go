package node

import (
	"context"
	"time"

	"github.com/starlingmesh/starling/internal/config"
)

// filesEvery is the interval at which the files of the configuration are checked for changes.
const filesEvery = time.Second

// Reload makes the running node read its configuration again. It does not wait for the result, which is logged.
func (n *Node) Reload() {
	select {
	case n.reloads <- struct{}{}:
	default:
	}
}

// followConfig reloads the configuration after Reload, and when one of its files has changed, until ctx ends.
func (n *Node) followConfig(ctx context.Context) error {
	tick := time.NewTicker(filesEvery)
	defer tick.Stop()
	defer n.plain.forwarder.Wait() // here, because no reload may add a route meanwhile
	for files := n.cfg.Files; ; {
		select {
		case <-n.reloads:
		case now := <-tick.C:
			if n.load == nil || !files.Changed(now) {
				continue
			}
		case <-ctx.Done():
			return nil
		}
		files = n.reload()
	}
}

// reload reads the configuration again and applies what can change while the node runs. It returns the files that it has read. Certificates,
// contact files and key rings are read again without it.
func (n *Node) reload() config.Files {
	if n.load == nil {
		n.log.Warn("configuration not reloaded: it was read from standard input")
		return nil
	}
	cfg, err := n.load()
	if err == nil && n.keys != nil && cfg.Security.Key != "" {
		err = n.replaceKeys(cfg.Security)
	}
	if err != nil {
		n.log.Error("configuration not reloaded: it has errors, and the node continues with the previous one", "err", err)
		return cfg.Files
	}
	if _, err := n.log.SetLevel(cfg.Log.Level); err != nil {
		panic(err) // the configuration has been validated
	}
	cfg.LogWarnings(n.log.Logger)
	n.mesh.Deny(cfg.Security.Deny)
	n.configureHTTP(cfg)
	if changed := config.NeedRestart(n.cfg, cfg); len(changed) > 0 {
		n.log.Warn("configuration reloaded, but some changes need a restart", "keys", changed)
		return cfg.Files
	}
	n.log.Info("configuration reloaded", "log_level", cfg.Log.Level)
	return cfg.Files
}

// replaceKeys replaces the pre-shared keys.
func (n *Node) replaceKeys(s config.Security) error {
	list, err := s.PreSharedKeys()
	if err != nil {
		return err
	}
	changed, err := n.keys.Replace(list...)
	if changed {
		own, accepted := n.mesh.Authorities()
		n.log.Info("pre-shared keys replaced", "key", own, "accepted", accepted)
	}
	return err
}
