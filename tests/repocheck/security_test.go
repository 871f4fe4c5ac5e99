package repocheck

import (
	"go/ast"
	"regexp"
	"testing"
)

// TestTheTestsOfTheSecurityPageExist checks the names in docs/reference/threats.md.
func TestTheTestsOfTheSecurityPageExist(t *testing.T) {
	page := read(t, "docs/reference/threats.md")
	exists := map[string]bool{}
	for _, s := range sources(t) {
		for _, d := range s.ast.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				exists[f.Name.Name] = true
			}
		}
	}
	names := regexp.MustCompile("`(Test[A-Za-z0-9]+)`").FindAllStringSubmatch(page, -1)
	for _, name := range names {
		if !exists[name[1]] {
			t.Errorf("there is no test %s", name[1])
		}
	}
	if len(names) == 0 {
		t.Error("the page names no tests")
	}
}
