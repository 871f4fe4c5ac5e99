package repocheck

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// widthMax is the length of the longest line, in characters. A tab counts as one.
const widthMax = 120

// styleBaseline is the last release before the newest rule of this check.
const styleBaseline = "6d0a63bd"

var styleFlag = flag.Bool("style", false, "check the style of new lines, as `make lint` does; needs the git history")

// TestNewLinesArePlain checks that lines are short and that a statement does one thing, in all Go modules. No linter
// of golangci-lint has the rules for statements.
//
// A line is new if its text was in no Go file of styleBaseline. So old code needs no change until it is edited, and it
// can be moved or indented.
func TestNewLinesArePlain(t *testing.T) {
	if !*styleFlag {
		t.Skip("make lint runs this check")
	}
	old := oldLines(t)
	files := git(t, "ls-files", "--cached", "--others", "--exclude-standard", "*.go")
	deleted := strings.Fields(git(t, "ls-files", "--deleted"))
	for name := range strings.FieldsSeq(files) {
		if slices.Contains(deleted, name) {
			continue
		}
		for _, finding := range styleFindings(t, name, read(t, name), old) {
			t.Error(finding)
		}
	}
}

// oldLines returns the lines of Go code in styleBaseline, without their indentation.
func oldLines(t *testing.T) map[string]bool {
	old := map[string]bool{}
	for line := range strings.Lines(git(t, "grep", "-h", "--no-line-number", "-e", ".", styleBaseline, "--", "*.go")) {
		old[withoutAlignment(line)] = true
	}
	return old
}

// withoutAlignment removes the spaces that gofmt changes when a neighboring line changes.
func withoutAlignment(line string) string {
	return strings.Join(strings.Fields(line), " ")
}

func git(t *testing.T, args ...string) string {
	t.Helper()
	cmd := command(t, "git", args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("git %s: %v", strings.Join(args, " "), err)
	}
	return string(out)
}

// styleFindings returns the findings for the lines of a file that are not in old.
func styleFindings(t *testing.T, name, text string, old map[string]bool) []string {
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return nil
	}
	unbreakable := unbreakableLines(file)
	dense := denseLines(file)
	var findings []string
	for i, line := range strings.Split(text, "\n") {
		if old[withoutAlignment(line)] {
			continue
		}
		number, width := i+1, utf8.RuneCountInString(line)
		if width > widthMax && !unbreakable[number] {
			findings = append(findings, fmt.Sprintf("%s:%d: %d columns; the limit is %d", name, number, width, widthMax))
		}
		for _, problem := range dense[number] {
			findings = append(findings, fmt.Sprintf("%s:%d: %s", name, number, problem))
		}
	}
	return findings
}

func lineOf(p token.Pos) int { return fset.Position(p).Line }

// unbreakableLines returns the lines that cannot be wrapped: struct tags, and raw strings of several lines.
func unbreakableLines(file *ast.File) map[int]bool {
	lines := map[int]bool{}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.Field:
			if node.Tag != nil {
				lines[lineOf(node.Tag.Pos())] = true
			}
		case *ast.BasicLit:
			first, last := lineOf(node.Pos()), lineOf(node.End())
			for line := first; first < last && line <= last; line++ {
				lines[line] = true
			}
		}
	}
	return lines
}

// denseLines returns the problems of statements that do more than one thing, by line.
func denseLines(file *ast.File) map[int][]string {
	const unrelated = "unrelated values in one assignment; give each its own statement"
	problems := map[int][]string{}
	report := func(p token.Pos, problem string) { problems[lineOf(p)] = append(problems[lineOf(p)], problem) }

	// A head has room for one statement, and its condition relates the values, as in `if got, want := …; got != want`.
	isHead := map[ast.Stmt]bool{}
	checkHead := func(head ast.Stmt) {
		isHead[head] = true
		if head != nil && !onlyDeclares(head) {
			report(head.Pos(), "side effect in the head; move it to its own line")
		}
	}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.IfStmt:
			checkHead(node.Init)
		case *ast.SwitchStmt:
			checkHead(node.Init)
		case *ast.ForStmt:
			isHead[node.Init] = true
			isHead[node.Post] = true
		case *ast.AssignStmt:
			if len(node.Rhs) > 1 && !isHead[node] && !exchanges(node) {
				report(node.Pos(), unrelated)
			}
		case *ast.ValueSpec:
			if len(node.Values) > 1 {
				report(node.Pos(), unrelated)
			}
		case *ast.BinaryExpr:
			for _, operand := range []ast.Expr{node.X, node.Y} {
				if inner, ok := operand.(*ast.BinaryExpr); ok && node.Op == token.LOR && inner.Op == token.LAND {
					report(inner.OpPos, "&& within ||; add parentheses, or name the condition")
				}
			}
		}
	}
	return problems
}

// exchanges reports whether one value of an assignment reads the target of another one, as in a swap or in
// `first, list = list[0], list[1:]`. Such values are related.
func exchanges(assignment *ast.AssignStmt) bool {
	targets := map[string]int{}
	for i, target := range assignment.Lhs {
		targets[types.ExprString(target)] = i
	}
	for i, value := range assignment.Rhs {
		found := false
		ast.PreorderStack(value, nil, func(node ast.Node, parents []ast.Node) bool {
			expression, ok := node.(ast.Expr)
			if !ok || isFieldName(node, parents) {
				return true
			}
			if j, ok := targets[types.ExprString(expression)]; ok && j != i {
				found = true
			}
			return true
		})
		if found {
			return true
		}
	}
	return false
}

// isFieldName reports whether a node is the f of x.f, which is not the variable f.
func isFieldName(node ast.Node, parents []ast.Node) bool {
	if len(parents) == 0 {
		return false
	}
	selector, ok := parents[len(parents)-1].(*ast.SelectorExpr)
	return ok && selector.Sel == node
}

// onlyDeclares reports whether a statement declares variables, or only sets err, as in `if err = f(); err != nil`.
func onlyDeclares(s ast.Stmt) bool {
	assignment, ok := s.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok == token.DEFINE {
		return true
	}
	return !slices.ContainsFunc(assignment.Lhs, func(left ast.Expr) bool {
		name, ok := left.(*ast.Ident)
		return !ok || name.Name != "err" && name.Name != "_"
	})
}

func TestTheStyleCheckFindsOnlyNewDenseLines(t *testing.T) {
	long := strings.Repeat("x", widthMax)
	old := map[string]bool{"if old(); ok {}": true, "olda, oldb = x, y": true, "// old " + long: true}
	for code, want := range map[string]int{
		"if s.end(f); f.opened {}":             1,
		"if n++; n > 1 {}":                     1,
		"if s.n, err = f(); err != nil {}":     1,
		"if a {} else if n = f(); n > 1 {}":    1,
		"switch s.end(f); {}":                  1,
		"// " + long:                           1,
		"if n, err := f(); err != nil {}":      0,
		"if _, err = f(); err != nil {}":       0,
		"\t\tif old(); ok {}":                  0,
		"// old " + long:                       0,
		"_ = `\n" + long + "x\n`":              0,
		"var _ struct{ A int `" + long + "` }": 0,

		"a, b = x, y":                                 1,
		"a, b := s.b, s.a":                            1,
		"s.a, s.b = s.a+1, s.b+1":                     1,
		"var a, b = x, y":                             1,
		"a, b = f()":                                  0,
		"l[i], l[j] = l[j], l[i]":                     0,
		"first, s.l = s.l[0], s.l[1:]":                0,
		"if got, want := f(), 1; got != want {}":      0,
		"for i, j := 0, n; i < j; i, j = i+1, j-1 {}": 0,
		"olda, oldb = x, y":                           0,

		"_ = a || b && c":    1,
		"_ = a && b ||\nc":   1,
		"_ = a || (b && c)":  0,
		"_ = (a || b) && c":  0,
		"_ = a || f(b && c)": 0,
	} {
		text := "package p\nfunc _() {\n" + code + "\n}"
		if got := styleFindings(t, "p.go", text, old); len(got) != want {
			t.Errorf("%q has the findings %q, want %d", code, got, want)
		}
	}
}
