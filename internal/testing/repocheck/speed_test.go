//go:build !race

package repocheck

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// patience is the shortest limit that a test may set on the real clock: only a hang reaches it, on the slowest machine too.
const patience = 30 * time.Second

// TestNoTestDependsOnTheSpeedOfTheMachine finds short limits on the real clock, and comparisons of how long something took. If
// a test needs a limit to expire, whatever the machine does, it has a comment with the word "expires" in the same line.
func TestNoTestDependsOnTheSpeedOfTheMachine(t *testing.T) {
	for _, s := range sources(t) {
		if !s.test && !strings.HasSuffix(s.pkg, "test") || onFakeClock(s) || s.path == "internal/testing/repocheck/speed_test.go" {
			continue
		}
		for _, n := range shortLimits(s.ast) {
			t.Errorf("%s: a test depends on the speed of the machine: wait for an event, with a limit of %v or more; if the limit always expires, say so in a comment",
				fset.Position(n.Pos()), patience)
		}
	}
}

func TestShortLimitsAreFound(t *testing.T) {
	for _, s := range sources(t) {
		if s.path != "internal/testing/repocheck/speed_test.go" {
			continue
		}
		found := map[int]bool{}
		for _, n := range shortLimits(s.ast) {
			found[fset.Position(n.Pos()).Line] = true
		}
		if len(found) != 5 {
			t.Errorf("short limits in the lines %v, want the 5 of examples", found)
		}
	}
}

// examples is never called. Its lines are what TestShortLimitsAreFound looks for, except the last two.
var _ = examples

func examples(c *struct{ Timeout time.Duration }, began time.Time) {
	<-time.After(29 * time.Second)           // a wait
	_ = time.NewTimer(time.Second / 2)       // as above
	_ = time.Now().Add(time.Second + 5)      // a deadline
	c.Timeout = 300 * time.Millisecond       // of a configuration
	_ = time.Since(began) > time.Hour        // a speed
	_ = time.Now().Add(30 * time.Second)     // long enough
	_ = time.NewTimer(20 * time.Millisecond) // it always expires
}

// onFakeClock reports whether a file runs in virtual time. Package nodetest works only there.
func onFakeClock(s source) bool {
	return slices.ContainsFunc(s.ast.Imports, func(i *ast.ImportSpec) bool {
		return i.Path.Value == `"testing/synctest"` || i.Path.Value == `"`+module+`/internal/node/nodetest"`
	})
}

// shortLimits returns what sets a short limit without saying that it expires, or compares a duration that was measured.
func shortLimits(f *ast.File) []ast.Node {
	expires := map[int]bool{}
	for _, group := range f.Comments {
		for _, c := range group.List {
			if strings.Contains(c.Text, "expires") {
				expires[fset.Position(c.Pos()).Line] = true
			}
		}
	}
	var found []ast.Node
	ast.Inspect(f, func(n ast.Node) bool {
		var limit ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			limit = limitOf(n)
		case *ast.AssignStmt: // c.Timeout = …, among others
			for i, left := range n.Lhs {
				if sel, ok := left.(*ast.SelectorExpr); ok && sel.Sel.Name == "Timeout" && len(n.Rhs) == len(n.Lhs) {
					limit = n.Rhs[i]
				}
			}
		case *ast.BinaryExpr:
			if slices.Contains([]token.Token{token.LSS, token.GTR, token.LEQ, token.GEQ}, n.Op) && (isTime(n.X, "Since") || isTime(n.Y, "Since")) {
				found = append(found, n)
			}
		}
		if d, ok := duration(limit); ok && d > 0 && d < patience && !expires[fset.Position(n.Pos()).Line] {
			found = append(found, n)
		}
		return true
	})
	return found
}

// limitOf is the argument of a call that is a limit on the real clock, or nil.
func limitOf(call *ast.CallExpr) ast.Expr {
	sel, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) == 0 {
		return nil
	}
	x, _ := sel.X.(*ast.Ident)
	switch name := sel.Sel.Name; {
	case x != nil && x.Name == "context" && strings.HasPrefix(name, "WithTimeout"):
		return call.Args[1]
	case x != nil && x.Name == "time" && (name == "After" || name == "NewTimer" || name == "AfterFunc"), x != nil && x.Name == "client" && name == "Timeout":
		return call.Args[0]
	case name == "Add" && isTime(sel.X, "Now"):
		return call.Args[0]
	}
	return nil
}

// isTime reports whether an expression calls a function of package time.
func isTime(e ast.Expr, name string) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	sel, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || sel.Sel.Name != name {
		return false
	}
	x, ok := sel.X.(*ast.Ident)
	return ok && x.Name == "time"
}

var units = map[string]time.Duration{
	"Nanosecond": 1, "Microsecond": time.Microsecond, "Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute, "Hour": time.Hour,
}

// duration evaluates an expression of numbers and units of time; false if there is anything else in it.
func duration(e ast.Expr) (time.Duration, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		n, err := strconv.ParseInt(e.Value, 0, 64)
		return time.Duration(n), err == nil
	case *ast.SelectorExpr:
		x, ok := e.X.(*ast.Ident)
		return units[e.Sel.Name], ok && x.Name == "time" && units[e.Sel.Name] > 0
	case *ast.ParenExpr:
		return duration(e.X)
	case *ast.BinaryExpr:
		x, ok := duration(e.X)
		y, too := duration(e.Y)
		switch {
		case !ok || !too:
			return 0, false
		case e.Op == token.MUL:
			return x * y, true
		case e.Op == token.ADD:
			return x + y, true
		case e.Op == token.QUO && y != 0:
			return x / y, true
		}
	}
	return 0, false
}
