package repocheck

import (
	"flag"
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var messagesFile = flag.String("messages", "", "write the sentences of the product's string literals to this `file`, for the prose linter")

// prose matches a literal with at least two neighboring words: a sentence, not a key, a name or a format.
var prose = regexp.MustCompile(`[A-Za-z]{2,}[,:;]? [a-z(%"]*[a-z]{2,}`)

// testSupport are packages whose messages only developers see.
var testSupport = []string{
	"overlay/internal/sim", "overlay/internal/explore", "overlay/internal/mutations", "overlay/internal/sim/faults", "overlay/internal/sim/eventqueue",
	"overlay/internal/sim/figures", "overlay/overlaytest", "discovery/discoverytest", "node/nodetest",
	"tests/clustertest", "node/nodetest/observed", "internal/testing/poll",
}

// The prose linter cannot read Go strings, so `make lint` gives it this list.
func TestMessagesAreListed(t *testing.T) {
	list := listMessages(sources(t))
	if want := "security.key"; !strings.Contains(list, want) {
		t.Errorf("the list of messages does not contain %q: does this test still find string literals?", want)
	}
	if *messagesFile != "" {
		if err := os.WriteFile(*messagesFile, []byte(list), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// listMessages returns the help texts, log lines, errors and results of the product, with the names of their files as headings.
func listMessages(all []source) string {
	var b strings.Builder
	for _, s := range all {
		if s.test || s.generated || slices.Contains(testSupport, s.pkg) {
			continue
		}
		if found := messages(s.ast); len(found) > 0 {
			b.WriteString("\n[" + s.path + "]\n\n" + strings.Join(found, "\n") + "\n")
		}
	}
	return b.String()
}

// messages returns the sentences among the string literals of a file, in their order, each once.
func messages(f *ast.File) []string {
	var found []string
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.CallExpr: // a panic reports a defect to developers
			if f, ok := n.Fun.(*ast.Ident); ok && (f.Name == "panic" || f.Name == "mustHold") {
				return false
			}
		case ast.Expr:
			text, ok := literal(n)
			if !ok {
				return true
			}
			if text = strings.TrimSpace(text); prose.MatchString(text) && !strings.HasPrefix(text, `yaml:"`) && !slices.Contains(found, text) {
				found = append(found, text)
			}
			return false
		}
		return true
	})
	return found
}

// literal returns the text of a string literal, or of several that are joined by +.
func literal(e ast.Expr) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return text, err == nil && e.Kind == token.STRING
	case *ast.BinaryExpr:
		left, ok := literal(e.X)
		right, also := literal(e.Y)
		return left + right, ok && also && e.Op == token.ADD
	}
	return "", false
}
