package repocheck

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// TestTheNamesInRPCShowWhichMethodsNeedTheLock checks the rule of rpc/doc.go. A method that calls one with the ending
// Locked has that ending too, or takes the lock. A method with the ending does not take it, which would never return.
func TestTheNamesInRPCShowWhichMethodsNeedTheLock(t *testing.T) {
	checked := 0
	for _, s := range sources(t) {
		for _, decl := range s.ast.Decls {
			f, isFunc := decl.(*ast.FuncDecl)
			if s.pkg != "rpc" || s.test || !isFunc || f.Recv == nil {
				continue
			}
			if receiver := types.ExprString(f.Recv.List[0].Type); receiver != "*Service" && receiver != "*App" {
				continue
			}
			checked++
			switch first, isLocked := firstUseOfLock(f.Body), strings.HasSuffix(f.Name.Name, "Locked"); {
			case isLocked && first == takesLock:
				t.Errorf("%s: %s takes the lock that its caller holds", fset.Position(f.Pos()), f.Name.Name)
			case !isLocked && first == needsLock:
				t.Errorf("%s: %s needs the lock; take it, or end the name in Locked", fset.Position(f.Pos()), f.Name.Name)
			}
		}
	}
	if checked == 0 {
		t.Error("package rpc has no methods of Service or App")
	}
}

const (
	takesLock = "takes"
	needsLock = "needs"
)

// firstUseOfLock returns what a function first does with Service.mu, or an empty string. Function literals can run
// later, so they do not count.
func firstUseOfLock(body *ast.BlockStmt) (use string) {
	ast.Inspect(body, func(n ast.Node) bool {
		if selector, ok := n.(*ast.SelectorExpr); ok && use == "" {
			switch name := strings.Replace(types.ExprString(selector), "a.svc.", "s.", 1); {
			case name == "s.mu.Lock":
				use = takesLock
			case name == "s.mu.Unlock" || strings.HasSuffix(name, "Locked"):
				use = needsLock
			}
		}
		_, isLiteral := n.(*ast.FuncLit)
		return !isLiteral
	})
	return use
}
