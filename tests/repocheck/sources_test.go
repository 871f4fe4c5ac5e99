package repocheck

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/starlingmesh/starling"
	root   = "../.."
)

// repository has the files below root. All names of files and packages in these tests start there.
var repository = os.DirFS(root)

// command returns a command that runs in the root of the repository.
func command(t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = root
	return cmd
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A source is one parsed .go file. Parsing means opening: `go test` caches a pass by the files the test opened, so a
// test that asked `go list` instead would keep saying ok about imports it never looked at.
type source struct {
	path, pkg string
	test      bool
	generated bool
	ast       *ast.File
}

// allSources has the result of sources. The tests that use it do not run in parallel, and do not change it.
var allSources []source

func sources(t *testing.T) []source {
	t.Helper()
	if allSources != nil {
		return allSources
	}
	var all []source
	walk(t, func(name string, text []byte) {
		if !strings.HasSuffix(name, ".go") {
			return
		}
		f, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("parse: %v", err)
			return
		}
		all = append(all, source{
			path: name, pkg: path.Dir(name), test: strings.HasSuffix(name, "_test.go"),
			generated: ast.IsGenerated(f), ast: f,
		})
	})
	if len(all) < 2 {
		t.Fatal("found no source: has this package moved?")
	}
	allSources = all
	return all
}

var fset = token.NewFileSet()

// walk reads every text file of the product's module: no binaries, no other modules, nothing hidden but .ci.
func walk(t *testing.T, visit func(name string, text []byte)) {
	t.Helper()
	walkWithout(t, skipped, visit)
}

// walkWithout reads every text file outside of the directories that skipped selects.
func walkWithout(t *testing.T, skipped func(dir string) bool, visit func(name string, text []byte)) {
	t.Helper()
	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && skipped(name) {
				return fs.SkipDir
			}
			return nil
		}
		if name == ".git" { // in a worktree it is a file
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		if !slices.Contains(text, 0) {
			visit(name, text)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// isForeign reports whether tools have written a directory.
func isForeign(dir string) bool {
	name := path.Base(dir)
	return name == "bin" || name == "node_modules" || (strings.HasPrefix(name, ".") && name != ".ci")
}

func skipped(dir string) bool {
	_, err := fs.Stat(repository, path.Join(dir, "go.mod"))
	return err == nil || isForeign(dir)
}
