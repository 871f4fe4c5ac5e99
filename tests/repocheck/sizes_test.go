package repocheck

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestConstantsFitInto32Bits checks the types of the binary and the public packages with the sizes of a 32-bit machine. That takes seconds,
// and a build for such a machine minutes.
func TestConstantsFitInto32Bits(t *testing.T) {
	out, err := command(t, "go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", ".", "./cmd/starling", "./rpc/client/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	files := token.NewFileSet()
	imports := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); { // a package comes after those that it imports
		var p struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
		}
		if err := list.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if exports[p.ImportPath] = p.Export; !strings.HasPrefix(p.ImportPath, "github.com/starlingmesh/starling") {
			continue
		}
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			parsed = append(parsed, f)
		}
		check := types.Config{Importer: imports, Sizes: types.SizesFor("gc", "arm"), Error: func(err error) {
			if !strings.Contains(err.Error(), "math.MaxInt ") { // it is imported with its value on this machine
				t.Error(err)
			}
		}}
		_, _ = check.Check(p.ImportPath, files, parsed, nil) // Error has got all errors
	}
}
