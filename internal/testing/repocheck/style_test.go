//go:build !race

package repocheck

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// widthMax is the length of the longest line, in characters. A tab counts as one.
const widthMax = 120

var styleFlag = flag.Bool("style", false, "check the style of new lines, as `make lint` does; needs the git history")

// TestNewLinesArePlain checks the width of lines and the heads of if and switch statements, in all Go modules.
//
// A line is new if its text was in no Go file when this check was added. So old code needs no change until it is
// edited, and it can be moved or indented.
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

// oldLines returns the lines of Go code in the commit that added this file, without their indentation.
func oldLines(t *testing.T) map[string]bool {
	const thisFile = "internal/testing/repocheck/style_test.go"
	added := git(t, "log", "-1", "--follow", "--diff-filter=A", "--format=%H", "--", thisFile)
	commit := cmp.Or(strings.TrimSpace(added), "HEAD")
	old := map[string]bool{}
	for line := range strings.Lines(git(t, "grep", "-h", "--no-line-number", "-e", ".", commit, "--", "*.go")) {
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
	unbreakable, changesState := inspectLines(file)
	var findings []string
	for i, line := range strings.Split(text, "\n") {
		if old[withoutAlignment(line)] {
			continue
		}
		number, width := i+1, utf8.RuneCountInString(line)
		if width > widthMax && !unbreakable[number] {
			findings = append(findings, fmt.Sprintf("%s:%d: %d columns; the limit is %d", name, number, width, widthMax))
		}
		if changesState[number] {
			findings = append(findings, fmt.Sprintf("%s:%d: side effect in the head; move it to its own line", name, number))
		}
	}
	return findings
}

// inspectLines returns the lines that cannot be wrapped (struct tags and raw strings of several lines), and those
// with a side effect in the head of an if or switch statement.
func inspectLines(file *ast.File) (unbreakable, changesState map[int]bool) {
	unbreakable, changesState = map[int]bool{}, map[int]bool{}
	lineOf := func(p token.Pos) int { return fset.Position(p).Line }
	for node := range ast.Preorder(file) {
		var head ast.Stmt
		switch node := node.(type) {
		case *ast.IfStmt:
			head = node.Init
		case *ast.SwitchStmt:
			head = node.Init
		case *ast.Field:
			if node.Tag != nil {
				unbreakable[lineOf(node.Tag.Pos())] = true
			}
		case *ast.BasicLit:
			first, last := lineOf(node.Pos()), lineOf(node.End())
			for line := first; first < last && line <= last; line++ {
				unbreakable[line] = true
			}
		}
		if head != nil && !onlyDeclares(head) {
			changesState[lineOf(head.Pos())] = true
		}
	}
	return unbreakable, changesState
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
	old := map[string]bool{"if old(); ok {}": true, "// old " + long: true}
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
	} {
		text := "package p\nfunc _() {\n" + code + "\n}"
		if got := styleFindings(t, "p.go", text, old); len(got) != want {
			t.Errorf("%q has the findings %q, want %d", code, got, want)
		}
	}
}
