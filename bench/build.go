package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/starlingmesh/starling/bench/outages"
)

// A builder builds the binaries into bin/bench, where Go finds them up to date in the next run. It runs each command once.
type builder struct {
	dir   string
	own   string   // the source tree of this program
	trees []string // absolute paths
	done  map[string]outcome
}

type outcome struct {
	output string
	err    error
}

func newBuilder(trees []string) (*builder, error) {
	if _, err := os.Stat("apps/starling"); err != nil {
		return nil, fmt.Errorf("run this command in the directory bench: %w", err)
	}
	b := &builder{done: map[string]outcome{}}
	for _, tree := range trees {
		path, err := filepath.Abs(tree)
		if err != nil {
			return nil, err
		}
		b.trees = append(b.trees, path)
	}
	own, err := filepath.Abs("..")
	if err != nil {
		return nil, err
	}
	b.own, b.dir = own, filepath.Join(own, "bin", "bench")
	return b, os.MkdirAll(b.dir, 0o755)
}

// prepare builds what a cluster needs for a workload, and sets its paths and its version.
func (b *builder) prepare(ctx context.Context, w workload, c *cluster) (err error) {
	c.tree = b.trees[c.treeIndex]
	if w.language != nil {
		for _, tree := range []string{b.own, c.tree} {
			if _, err := b.run(ctx, tree, w.language.install...); err != nil {
				return err
			}
		}
	}
	switch c.app = filepath.Join(b.dir, c.program); {
	case c.program == "erlang":
		if _, err := b.run(ctx, ".", "erlc", "-o", b.dir, "apps/erlang/bench.erl"); err != nil {
			return fmt.Errorf("%w; install Debian's erlang-base, or omit erlang in -systems", err)
		}
		c.version, err = b.run(ctx, ".", "erl", "-noshell", "-eval", `io:put_chars("Erlang/OTP " ++ erlang:system_info(otp_release)), halt().`)
		return err
	case c.program == "redis":
		version, missing := b.run(ctx, ".", "redis-server", "--version")
		if missing != nil {
			return fmt.Errorf("%w; install Debian's redis-server, or omit redis in -systems", missing)
		}
		_, version, _ = strings.Cut(version, "v=")
		version, _, _ = strings.Cut(version, " ")
		c.version = "Redis " + version
		_, err = b.run(ctx, "apps/redis", "go", "build", "-buildvcs=false", "-o", c.app, ".")
		return err
	case c.module != "":
		dir := filepath.Join("apps", c.program)
		if c.version, err = b.run(ctx, dir, "go", "list", "-m", "-f", "{{.Version}}", c.module); err != nil {
			return err
		}
		c.version = strings.Fields(c.name)[0] + " " + c.version
		_, err = b.run(ctx, dir, "go", "build", "-buildvcs=false", "-o", c.app, ".")
		return err
	}
	return b.starling(ctx, c)
}

// sidecar builds the sidecar of a source tree, and returns its version.
func (b *builder) sidecar(ctx context.Context, tree, path string) (string, error) {
	version := "Starling of an unknown version"
	if commit, err := b.run(ctx, tree, "git", "rev-parse", "--short=7", "HEAD"); err == nil {
		version = "Starling " + commit
		if _, err := b.run(ctx, tree, "git", "diff", "--quiet", "HEAD", "--", ":!docs", ":!*.md"); err != nil {
			version += " with changes"
		}
	}
	_, err := b.run(ctx, tree, "go", "build", "-buildvcs=false", "-o", path, "./cmd/starling")
	return version, err
}

// buildOutages builds what the benchmark of outages needs, and returns the versions. It builds a sidecar only if it
// gets none.
func buildOutages(ctx context.Context, sidecar string) (files outages.Files, versions string, err error) {
	b, err := newBuilder(nil)
	if err != nil {
		return files, "", err
	}
	files = outages.Files{
		Starling: sidecar,
		NATS:     filepath.Join(b.dir, "nats-server"),
		Purger:   filepath.Join(b.dir, "purger"),
		Cacher:   filepath.Join(b.dir, "cacher"),
		Guide:    filepath.Join(b.own, "docs/how-to/purge-varnish.md"),
	}
	if sidecar == "" {
		files.Starling = filepath.Join(b.dir, "tree0-sidecar")
		versions, err = b.sidecar(ctx, b.own, files.Starling)
	} else {
		versions, err = b.run(ctx, ".", sidecar, "version")
	}
	if err != nil {
		return files, "", err
	}
	_, err1 := b.run(ctx, ".", "go", "build", "-buildvcs=false", "-o", files.NATS, natsServer)
	_, err2 := b.run(ctx, ".", "go", "build", "-buildvcs=false", "-o", files.Purger, "./apps/purger")
	server, err3 := b.run(ctx, ".", "go", "list", "-m", "-f", "{{.Version}}", natsServer)
	client, err4 := b.run(ctx, ".", "go", "list", "-m", "-f", "{{.Version}}", "github.com/nats-io/nats.go")
	_, err5 := b.run(ctx, ".", "go", "build", "-buildvcs=false", "-o", files.Cacher, "./apps/cacher")
	rueidis, err6 := b.run(ctx, ".", "go", "list", "-m", "-f", "{{.Version}}", "github.com/redis/rueidis")
	versions += ", NATS " + server + ", nats.go " + client + ", rueidis " + rueidis
	return files, versions, errors.Join(err1, err2, err3, err4, err5, err6)
}

// starling builds the sidecar of a source tree, and an application with the client library of that tree.
func (b *builder) starling(ctx context.Context, c *cluster) (err error) {
	prefix := filepath.Join(b.dir, fmt.Sprintf("tree%d", c.treeIndex))
	c.sidecar = prefix + "-sidecar"
	c.app = prefix + "-" + c.program
	c.version, err = b.sidecar(ctx, c.tree, c.sidecar)
	if err != nil {
		return err
	}
	// In this copy of our go.mod, the Starling module is that of the tree.
	text, err := os.ReadFile("go.mod")
	sums, err2 := os.ReadFile("go.sum")
	text = []byte(strings.Replace(string(text), "=> ../", fmt.Sprintf("=> %q", c.tree), 1))
	if err := errors.Join(err, err2, os.WriteFile(prefix+".mod", text, 0o600), os.WriteFile(prefix+".sum", sums, 0o600)); err != nil {
		return err
	}
	_, err = b.run(ctx, ".", "go", "build", "-buildvcs=false", "-modfile="+prefix+".mod", "-mod=mod", "-o", c.app, "./apps/"+c.program)
	return err
}

// run returns the standard output of a command.
func (b *builder) run(ctx context.Context, dir string, command ...string) (string, error) {
	key := dir + ": " + strings.Join(command, " ")
	if _, ok := b.done[key]; !ok {
		var log strings.Builder
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		cmd.Dir, cmd.Stderr = dir, &log
		out, err := cmd.Output()
		if err != nil {
			err = fmt.Errorf("in %s: %w\n%s%s", key, err, out, &log)
		}
		b.done[key] = outcome{strings.TrimSpace(string(out)), err}
	}
	return b.done[key].output, b.done[key].err
}
