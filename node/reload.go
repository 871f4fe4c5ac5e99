package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/health"
)

// filesEvery is the interval at which the files of the configuration are checked for changes.
const filesEvery = time.Second

// Reload makes the running node read its configuration again. It does not wait for the result, which is logged.
func (n *Node) Reload() {
	idle.Wake(n.reloads)
}

// followConfig reloads the configuration after Reload, and when one of its files has changed, until ctx ends.
func (n *Node) followConfig(ctx context.Context) error {
	defer n.plain.forwarder.Wait() // here, because no reload may add a route meanwhile
	for files := n.judgeConfig(n.cfg, nil); ; {
		select {
		case <-n.reloads:
		case now := <-beat.Next(ctx, filesEvery):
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
		n.doctor.SetConfig(health.Config{Refused: err})
		return cfg.Files
	}
	if _, err := n.log.SetLevel(cfg.Log.Level); err != nil {
		panic(err) // the configuration has been validated
	}
	cfg.LogWarnings(n.log.Logger)
	n.mesh.Deny(cfg.Security.Deny)
	n.configureHTTP(cfg)
	n.reloadSources(cfg.Discovery.Sources)
	before := n.inForce.Load()
	inForce := config.InForce(*before, cfg, n.plain.routes)
	unfitTags := n.calls.SetOwnTags(tags(inForce, n.version)) // inForce has the state groups of the start
	if unfitTags != nil {
		n.log.Error("the new tags do not fit, so the node keeps the previous ones; remove some", "err", unfitTags)
		inForce.Tags = before.Tags
	}
	n.inForce.Store(&inForce)
	files := n.judgeConfig(cfg, unfitTags)
	if changed := config.NeedRestart(n.cfg, cfg); len(changed) > 0 {
		n.log.Warn("configuration reloaded, but some changes need a restart", "keys", changed)
		return files
	}
	n.log.Info("configuration reloaded", "log_level", cfg.Log.Level)
	return files
}

// reloadSources gives the running sources their new options.
func (n *Node) reloadSources(blocks []config.Source) {
	for _, s := range n.sources {
		at := slices.IndexFunc(blocks, func(b config.Source) bool { return b.Label() == s.Name })
		if at >= 0 && s.Reload != nil {
			s.Reload(blocks[at].Options)
		}
	}
}

// judgeConfig passes the mistakes of a configuration that was accepted to the checks. It returns the files on which
// they depend.
func (n *Node) judgeConfig(cfg config.Config, unfitTags error) config.Files {
	result := health.Config{Restart: config.NeedRestart(n.cfg, cfg), UnfitTags: unfitTags}
	result.NextStart = cfg.CheckCertificates()
	if result.NextStart == nil && len(result.Restart) > 0 {
		_, badSource := QuerySources(cfg, cfg.Discovery.Sources, slog.New(slog.DiscardHandler))
		_, badSocket := socketConfig(cfg.API)
		_, _, badSubnet := cfg.Advertised()
		result.NextStart = errors.Join(badSource, badSocket, badSubnet)
	}
	if len(cfg.Skipped) > 0 {
		result.Skipped = cfg.Skipped
		n.log.Error("the configuration has mistakes; such a route keeps its previous version, or else fails its calls",
			"err", cfg.Skipped)
	}
	n.doctor.SetConfig(result)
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
