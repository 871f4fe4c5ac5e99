package compat

import (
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
		if promisedChange.MatchString(line) && !generatedChange.MatchString(line) {
			found = append(found, line)
		}
	}
	return found
}

func TestGoPackagesKeepTheirAPI(t *testing.T) {
	begin(t)
	for _, b := range goBreaks(t, old.tree, current.tree) {
		t.Error(b)
	}
}

func TestBreaksOfAGoPackageAreFound(t *testing.T) {
	beginLong(t)
	const sample = `package p
type Client struct{ Name string }
func (c *Client) Call(method string) {}`
	for dir, want := range map[string]string{".": "(*Client).Call", "rpc/client": "(*Client).Call", "overlay": ""} {
		tree := func(source string) string {
			root := t.TempDir()
			write(t, root, "go.mod", "module "+module+"\ngo 1.27\n")
			write(t, root, dir+"/p.go", source)
			return root
		}
		tryPlants(t, sample, func(t *testing.T, was, now string) []string {
			return goBreaks(t, tree(was), tree(now))
		}, []plant{{"method string", "method []byte", want}, {"Name string", "Name, Zone string", ""}})
	}
}
