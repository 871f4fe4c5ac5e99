package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	module         = "github.com/starlingmesh/starling"
	apidiffVersion = "v0.0.0-20261211212107-2c960c75c82f"
	// promised matches the directories of the Go packages that the compatibility promise covers, except the root.
	promised = `(rpc/client(/clienttest)?|rpc/starling/v1(/starlingv1connect)?|discovery(/\w+)?|strategies(/\w+)?)`
)

var (
	// A line of apidiff is about a name in a subdirectory, about a whole package, or about a name in the root package.
	promisedChange = regexp.MustCompile(
		`^- (\./` + promised + `\.|package ` + module + `(/` + promised + `)?:|\(?\*?[A-Z])`)
	// The generated interfaces of a service grow with the API, and only the project calls the generated codec.
	generatedChange = regexp.MustCompile(
		`starlingv1connect\.\w+\.\w+: added$|^- \./rpc/starling/v1\.\(\*\w+\)\.(En|De)code: `)
)

// goBreaks returns the incompatible changes that apidiff finds between the promised packages of two source trees.
func goBreaks(t *testing.T, was, now string) []string {
	t.Helper()
	const install = `GOBIN=$PWD go install "golang.org/x/exp/cmd/apidiff@$1"`
	apidiff := filepath.Join(must(cached("apidiff-"+apidiffVersion, install, apidiffVersion))(t), "apidiff")
	const export = `GOFLAGS="-trimpath -buildvcs=false" "$1" -m -w "$2" "$3"`
	wasFile, nowFile := filepath.Join(t.TempDir(), "api"), filepath.Join(t.TempDir(), "api")
	check(t, shell(was, export, apidiff, wasFile, module))
	check(t, shell(now, export, apidiff, nowFile, module))
	report := must(run(nil, apidiff, "-m", "-incompatible", wasFile, nowFile).text())(t)
	var found []string
	for line := range strings.SplitSeq(report, "\n") {
		isBreak := promisedChange.MatchString(line) && !generatedChange.MatchString(line)
		if isBreak && !removesDeprecated(t, was, line) {
			found = append(found, line)
		}
	}
	return found
}

// removal matches the directory, the type if there is one, and the name in a line of apidiff.
var removal = regexp.MustCompile(`^- (?:\./([\w/]+)\.)?(?:\(?\*?(\w+)\)?\.)?(\w+)(?:, method set of \S+)?: removed$`)

// removesDeprecated reports whether a line of apidiff is the removal of a name that a tree marks as deprecated.
func removesDeprecated(t *testing.T, tree, line string) bool {
	t.Helper()
	m := removal.FindStringSubmatch(line)
	if m == nil {
		return false
	}
	for _, file := range must(filepath.Glob(filepath.Join(tree, m[1], "*.go")))(t) {
		source := must(parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments))(t)
		if strings.Contains(commentsIn(source)[goName{m[2], m[3]}], "Deprecated: ") {
			return true
		}
	}
	return false
}

// A goName has an owner if it is a method or a field.
type goName struct{ owner, name string }

// commentsIn returns the comments of the functions, methods, types and fields in a file.
func commentsIn(file *ast.File) map[goName]string {
	comments := map[goName]string{}
	var group *ast.GenDecl
	var owner string
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.GenDecl:
			group = node
		case *ast.TypeSpec:
			owner = node.Name.Name
			comments[goName{name: owner}] = group.Doc.Text() + node.Doc.Text()
		case *ast.FuncDecl:
			name := goName{name: node.Name.Name}
			if node.Recv != nil {
				name.owner = strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*")
			}
			comments[name] = node.Doc.Text()
		case *ast.Field:
			for _, name := range node.Names {
				comments[goName{owner, name.Name}] += node.Doc.Text()
			}
		}
	}
	return comments
}

func TestOnlyADeprecatedGoNameMayBeRemoved(t *testing.T) {
	tree := t.TempDir()
	write(t, tree, "rpc/client/p.go", `package p
// Deprecated: Use Client.
type Conn struct{}
type Client struct {
	// Deprecated: Use Code.
	Reason string
	Code string
}
// Deprecated: Use Drain.
func (c *Client) Finish() {}
func (c *Client) Drain() {}
func Finish() {}`)
	for change, want := range map[string]bool{
		"Conn: removed": true, "Client.Reason: removed": true, "(*Client).Finish: removed": true,
		"(*Client).Finish, method set of *App: removed": true,

		"Client: removed": false, "Client.Code: removed": false, "(*Client).Drain: removed": false,
		"Finish: removed": false, "Client.Reason: changed from string to int": false,
	} {
		if got := removesDeprecated(t, tree, "- ./rpc/client."+change); got != want {
			t.Errorf("%s: got %t, want %t", change, got, want)
		}
	}
}

func TestGoPackagesKeepTheirAPI(t *testing.T) {
	begin(t)
	for _, b := range goBreaks(t, old.tree, current.tree) {
		t.Error(b)
	}
}

func TestBreaksOfAGoPackageAreFound(t *testing.T) {
	begin(t)
	const sample = `package p
type Client struct{ Name string }
func (c *Client) Call(method string) {}`
	for dir, want := range map[string]string{".": "(*Client).Call", "rpc/client": "(*Client).Call", "overlay": ""} {
		tree := func(source string) string {
			root := t.TempDir()
			write(t, root, "go.mod", "module "+module+"\ngo 1.26\n")
			write(t, root, dir+"/p.go", source)
			return root
		}
		tryPlants(t, sample, func(t *testing.T, was, now string) []string {
			return goBreaks(t, tree(was), tree(now))
		}, []plant{{"method string", "method []byte", want}, {"Name string", "Name, Zone string", ""}})
	}
}
