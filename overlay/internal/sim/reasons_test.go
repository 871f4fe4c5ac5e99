package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// stateMachines are the packages that report why they ignore messages.
var stateMachines = []string{"core", "hyparview", "plumtree", "directory", "state", "state/shared", "multicall", "multicall/*"}

// ignoredReasons returns all reasons for Ignored in the source code: the field Why of protocol.Ignored, the arguments of functions
// with the name ignore, constants with names that begin with Why, and the results of functions with the name invalid.
func ignoredReasons(t *testing.T) []string {
	t.Helper()
	found := map[string]bool{}
	set := token.NewFileSet()
	for _, pkg := range stateMachines {
		files, err := fs.Glob(os.DirFS(".."), pkg+"/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("the source files of %s cannot be found: %v", pkg, err)
		}
		for _, name := range files {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(set, "../"+name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(f, func(n ast.Node) bool { collect(n, found); return true })
		}
	}
	if len(found) < 40 {
		t.Fatalf("the source code has only %d reasons; perhaps collect does not find all", len(found))
	}
	return slices.Sorted(maps.Keys(found))
}

// collect adds the reasons in a part of the source code to found.
func collect(n ast.Node, found map[string]bool) {
	text := func(e ast.Expr) {
		if lit, ok := e.(*ast.BasicLit); ok && lit.Kind == token.STRING {
			if s, err := strconv.Unquote(lit.Value); err == nil && s != "" {
				found[s] = true
			}
		}
	}
	switch n := n.(type) {
	case *ast.CompositeLit:
		if sel, ok := n.Type.(*ast.SelectorExpr); ok && sel.Sel.Name == "Ignored" {
			for _, e := range n.Elts {
				if kv, ok := e.(*ast.KeyValueExpr); ok && kv.Key.(*ast.Ident).Name == "Why" {
					text(kv.Value)
				}
			}
		}
	case *ast.CallExpr:
		name := ""
		switch f := n.Fun.(type) {
		case *ast.Ident:
			name = f.Name
		case *ast.SelectorExpr:
			name = f.Sel.Name
		}
		if name == "ignore" {
			for _, a := range n.Args {
				text(a)
			}
		}
	case *ast.ValueSpec:
		for i, name := range n.Names {
			if strings.HasPrefix(name.Name, "Why") && i < len(n.Values) {
				text(n.Values[i])
			}
		}
	case *ast.FuncDecl:
		if n.Name.Name == "invalid" || n.Name.Name == "admit" {
			ast.Inspect(n, func(in ast.Node) bool {
				if r, ok := in.(*ast.ReturnStmt); ok {
					for _, e := range r.Results {
						text(e)
					}
				}
				return true
			})
		}
	}
}

// TestViolationsAreReasonsInTheSourceCode fails if a reason in protocol.Ignored.IsViolation was renamed.
func TestViolationsAreReasonsInTheSourceCode(t *testing.T) {
	const violations = 13
	var found []string
	for _, why := range ignoredReasons(t) {
		if (protocol.Ignored{Why: why}).IsViolation() {
			found = append(found, why)
		}
	}
	if len(found) != violations {
		t.Errorf("found %d of %d violations: %v", len(found), violations, found)
	}
}
