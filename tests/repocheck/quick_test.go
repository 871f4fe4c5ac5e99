package repocheck

import (
	"go/ast"
	"slices"
	"strconv"
	"testing"
)

// Without package quick, a plain `go test` would run the long parts of a package, or try new seeds.
func TestLongAndRandomTestsAreQuickByDefault(t *testing.T) {
	const quick, contract = "internal/testing/quick", "discovery/discoverytest"
	isQuick := map[string]bool{}
	for _, s := range sources(t) {
		isQuick[s.pkg] = isQuick[s.pkg] || (s.test && imports(s, module+"/"+quick))
	}
	for _, s := range sources(t) {
		if !s.test {
			if readsShort(s) && s.pkg != quick && s.pkg != contract {
				t.Errorf("%s reads -short for the tests of other packages: let this test check those packages", s.path)
			}
			continue
		}
		hasLongPart := readsShort(s) || imports(s, "pgregory.net/rapid") || imports(s, module+"/"+contract)
		isExample := has([]string{"examples/..."}, s.pkg) // users copy it, so it cannot import an internal package
		if hasLongPart && !isQuick[s.pkg] && !isExample {
			t.Errorf("%s has long or random tests: add the import _ %q", s.path, module+"/"+quick)
		}
	}
}

func imports(s source, pkg string) bool {
	return slices.ContainsFunc(s.ast.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == strconv.Quote(pkg) })
}

func readsShort(s source) bool {
	for n := range ast.Preorder(s.ast) {
		if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == "Short" {
			if x, ok := sel.X.(*ast.Ident); ok && x.Name == "testing" {
				return true
			}
		}
	}
	return false
}
