// Package build builds the servers for the tests from their Go modules (../servers, ../certmanager) and keeps them in the user's
// cache. It never downloads binaries, and never uses programs that are already installed.
package build

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A recipe is the package of a program, and the module next to this one that contains its dependencies.
type recipe struct{ module, pkg string }

var recipes = map[string]recipe{
	"kubernetes":  {"servers", "./kubernetes"},
	"coredns":     {"servers", "github.com/coredns/coredns"},
	"helm":        {"servers", "helm.sh/helm/v4/cmd/helm"},
	"certmanager": {"certmanager", "."},
}

// Names returns the names of the programs.
func Names() []string { return []string{"kubernetes", "coredns", "helm", "certmanager"} }

// Program returns the path of a program. It builds the program if the cache does not contain it, and writes a progress line to
// log every 30 seconds. The first build of kubernetes takes about five minutes on two cores, and 2.4 GB of memory for the linker.
// CoreDNS and Helm take one minute more, and cert-manager takes one or two minutes. Several processes can call Program at the
// same time: one of them builds, and the others wait.
func Program(ctx context.Context, name string, log io.Writer) (string, error) {
	r, ok := recipes[name]
	if !ok {
		return "", fmt.Errorf("there is no program %q; there are %s", name, strings.Join(Names(), ", "))
	}
	source, err := findSource(r.module)
	if err != nil {
		return "", err
	}
	dir, err := cacheDir(source)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, name)
	unlock, err := lock(filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := goBuild(ctx, source, r.pkg, path, log); err != nil {
		return "", fmt.Errorf("build %s: %w", name, err)
	}
	return path, nil
}

// Folder returns the source directory of a module that a program needs, e.g. to read its CustomResourceDefinitions. The directory
// is read-only.
func Folder(ctx context.Context, name, module string) (string, error) {
	source, err := findSource(recipes[name].module)
	if err != nil {
		return "", err
	}
	c := goCommand(ctx, source, "list", "-m", "-f", "{{.Dir}}", module)
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("find the source of %s: %w", module, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// goCommand returns a go command that runs in the module at source.
func goCommand(ctx context.Context, source string, words ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, "go", words...)
	c.Dir, c.Env = source, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	return c
}

// findSource returns the directory of a module of servers. It works in all directories of the repository.
func findSource(module string) (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		source := filepath.Join(dir, "tests", "e2e", "kube", module)
		if _, err := os.Stat(filepath.Join(source, "go.mod")); err == nil {
			return source, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", fmt.Errorf("find tests/e2e/kube/%s: run this inside the repository", module)
		}
		dir = up
	}
}

// cacheDir returns the cache directory of the programs. Its name is a hash of their source and the Go version.
func cacheDir(source string) (string, error) {
	sum := sha256.New()
	fmt.Fprintln(sum, runtime.Version(), runtime.GOOS, runtime.GOARCH, flags("v"))
	err := filepath.WalkDir(source, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		fmt.Fprintln(sum, filepath.Base(path), len(data))
		sum.Write(data)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("read the source of the servers: %w", err)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find the folder for the built servers: %w", err)
	}
	dir := filepath.Join(cache, "starling-kube", fmt.Sprintf("%.8x", sum.Sum(nil)))
	return dir, os.MkdirAll(dir, 0o755)
}

// lock takes an exclusive lock, which ends with the process.
func lock(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, errors.Join(err, f.Close()))
	}
	return func() { _ = f.Close() }, nil
}

// flags returns flags for a reproducible build. They also set the version, because clients and charts reject a server without a
// version.
func flags(version string) []string {
	minor, _, _ := strings.Cut(strings.TrimPrefix(version, "v1."), ".")
	set := []string{"-s -w"}
	for _, pkg := range []string{"k8s.io/component-base/version", "k8s.io/client-go/pkg/version"} {
		for _, value := range []string{"gitVersion=" + version, "gitMajor=1", "gitMinor=" + minor, "gitTreeState=clean"} {
			set = append(set, "-X "+pkg+"."+value)
		}
	}
	return []string{"-trimpath", "-buildvcs=false", "-ldflags", strings.Join(set, " ")}
}

func goBuild(ctx context.Context, source, pkg, path string, log io.Writer) error {
	// The Kubernetes libraries have the version v0.M.N for the release v1.M.N.
	ask := goCommand(ctx, source, "list", "-m", "-f", "{{with .Replace}}{{.Version}}{{else}}{{.Version}}{{end}}", "k8s.io/client-go")
	ask.Stderr = log
	version, err := ask.Output()
	if err != nil {
		return fmt.Errorf("ask for the version of Kubernetes: %w", err)
	}
	release := "v1" + strings.TrimPrefix(strings.TrimSpace(string(version)), "v0")
	c := goCommand(ctx, source, slices.Concat([]string{"build", "-v", "-o", path + ".new"}, flags(release), []string{pkg})...)
	said, err := c.StderrPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	errText := follow(filepath.Base(path), said, log)
	if err := c.Wait(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, errText)
	}
	return os.Rename(path+".new", path) // other processes never see a partial file
}

// follow logs the progress from the output of `go build -v`, which prints one line for each package. It returns all other lines.
func follow(name string, said io.Reader, log io.Writer) string {
	const every = 30 * time.Second
	began, last, compiled := time.Now(), time.Now(), 0
	var complaints strings.Builder
	fmt.Fprintf(log, "building %s\n", name)
	lines := bufio.NewScanner(said)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if line := lines.Text(); strings.ContainsAny(line, " \t") {
			if !strings.HasPrefix(line, "go: downloading") && complaints.Len() < 64<<10 {
				fmt.Fprintln(&complaints, line)
			}
		} else {
			compiled++
		}
		if time.Since(last) >= every {
			last = time.Now()
			fmt.Fprintf(log, "building %s: %d packages, %v\n", name, compiled, time.Since(began).Round(time.Second))
		}
	}
	fmt.Fprintf(log, "building %s: compiled %d packages in %v; what is left is linking or an error\n", name, compiled, time.Since(began).Round(time.Second))
	return complaints.String()
}
