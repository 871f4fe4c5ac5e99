package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/tests/e2e/kube/build"
	"github.com/starlingmesh/starling/tests/e2e/kube/nodes"
)

// it is the cluster for all tests. Each test has its own namespaces. The tests do not run in parallel, because some of them cause
// failures.
var it *nodes.Cluster

// filesKey is the environment variable with the directory of the files that the outer process has built for the inner one.
const filesKey = "STARLING_CLUSTER_FILES"

// built returns the path of one of these files.
func built(name string) string { return filepath.Join(os.Getenv(filesKey), name) }

// appImage is the image of the application in testdata, which uses the chart as a dependency.
const appImage = "docker.io/starling-e2e/app:test"

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if os.Getenv(filesKey) == "" {
		dir, err := os.MkdirTemp("", "starling-cluster-")
		if err != nil {
			return 0, err
		}
		defer func() { _ = os.RemoveAll(dir) }() // a temporary directory
		if err := os.Setenv(filesKey, dir); err != nil {
			return 0, err
		}
	}
	return nodes.Main(prepare, func() int {
		images := []string{built("starling.tar"), built("app.tar"), built("hello.tar"), built("shop.tar")}
		if it, err = nodes.Start(context.Background(), 3, built("app"), images, os.Stderr); err != nil {
			fmt.Fprintln(os.Stderr, "start a cluster:", err)
			return 1
		}
		return m.Run()
	}), nil
}

// crds is the directory of cert-manager's CustomResourceDefinitions. imageFile contains the output of `make image`.
const (
	crds      = "crds"
	imageFile = "image.txt"
)

// prepare builds the images and the other files for the tests of this package.
func prepare(ctx context.Context) error {
	began := time.Now()
	if _, err := build.Program(ctx, "certmanager", os.Stderr); err != nil {
		return err
	}
	certManager, err := build.Folder(ctx, "certmanager", "github.com/cert-manager/cert-manager")
	if err != nil {
		return err
	}
	if err := os.CopyFS(built(crds), os.DirFS(filepath.Join(certManager, "deploy", "crds"))); err != nil {
		return fmt.Errorf("copy cert-manager's CustomResourceDefinitions: %w", err)
	}
	root, err := root()
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", built("app"), "./app")
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build the application: %w: %s", err, out)
	}
	image := exec.CommandContext(ctx, "go", "run", "./release/image", "-o", built("starling.tar")) // the command of `make image`
	image.Dir = root
	if os.Getenv("STARLING_E2E_IMAGE") == "native" { // saves one build; TestTheImageIsLoadedAsTheReadmeSays needs all architectures
		image.Args = append(image.Args, "-arch", runtime.GOARCH)
	}
	out, err := image.CombinedOutput()
	if err != nil {
		return fmt.Errorf("make the image: %w: %s", err, out)
	}
	fmt.Printf("%s", out)
	if err := buildPrograms(ctx, root); err != nil {
		return err
	}
	err = downloadPrevious(ctx, root)
	if err != nil {
		return err
	}
	app := nodes.Image{Ref: appImage, Program: built("app"), Entrypoint: []string{"/app"}}
	err = errors.Join(os.WriteFile(built(imageFile), out, 0o600), app.Write(built("app.tar")),
		buildExample(ctx, root, "hello"), buildExample(ctx, root, "shop"))
	fmt.Printf("programs and images are built after %v\n", time.Since(began).Round(100*time.Millisecond))
	return err
}

// buildExample writes the image NAME:1 with a program from examples, as the chart's README does with Docker.
func buildExample(ctx context.Context, repository, name string) error {
	c := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-o", built(name), "./examples/"+name)
	c.Dir = repository
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w: %s", name, err, out)
	}
	registry, _, _ := strings.Cut(appImage, "/")
	ref := registry + "/library/" + name + ":1"
	image := nodes.Image{Ref: ref, Program: built(name), Entrypoint: []string{"/" + name}}
	return image.Write(built(name + ".tar"))
}

// root returns the root directory of the repository.
func root() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/starlingmesh/starling").Output()
	return strings.TrimSpace(string(out)), err
}
