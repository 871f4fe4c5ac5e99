//go:build !race

package starling

import (
	"go/ast"
	"os"
	"regexp"
	"testing"
)

// TestTheTestsOfTheSecurityPageExist checks the names in docs/security.md.
func TestTheTestsOfTheSecurityPageExist(t *testing.T) {
	page, err := os.ReadFile("docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, s := range sources(t) {
		for _, d := range s.ast.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				exists[f.Name.Name] = true
			}
		}
	}
	names := regexp.MustCompile("`(Test[A-Za-z0-9]+)`").FindAllSubmatch(page, -1)
	for _, name := range names {
		if !exists[string(name[1])] {
			t.Errorf("there is no test %s", name[1])
		}
	}
	if len(names) == 0 {
		t.Error("the page names no tests")
	}
}
