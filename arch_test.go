// Package starling has no code. Its tests check what ARCHITECTURE.md promises about all other packages: the import rules,
// that the core is pure, that each package has a comment, and that no package is too large.
package starling

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/starlingmesh/starling"

// packageMax is how many lines of hand-written code, tests, comments and blank lines aside, a package may have. The
// target is 2,000.
const packageMax = 2500

// shared are small packages of pure functions. Every package may import them.
var shared = []string{"closest", "deadline", "histogram", "rendezvous"}

// ours lists for each of our packages which others it may import. /* stands for any package below. Every package must have a
// row.
var ours = map[string][]string{
	".":                                     {},
	"internal/compat":                       {},
	"image":                                 {},
	"closest":                               {},
	"deadline":                              {},
	"histogram":                             {},
	"rendezvous":                            {},
	"sock":                                  {},
	"overlay/peer":                          {},
	"overlay/protocol":                      {"overlay/peer"},
	"overlay/internal/hyparview":                     {"overlay/peer", "overlay/protocol"},
	"overlay/internal/plumtree":                      {"overlay/peer", "overlay/protocol"},
	"overlay/internal/directory":                     {"overlay/peer", "overlay/protocol", "overlay/internal/directory/config", "overlay/internal/directory/hash"},
	"overlay/internal/directory/config":              {"overlay/protocol"},
	"overlay/internal/directory/hash":                {"overlay/peer", "overlay/protocol"},
	"overlay/internal/multicall":                     {"overlay/peer", "overlay/protocol", "overlay/internal/multicall/*"},
	"overlay/internal/multicall/caller":              {"overlay/peer", "overlay/protocol", "overlay/internal/multicall/direct", "overlay/internal/multicall/echo", "overlay/internal/multicall/links", "overlay/internal/multicall/once"},
	"overlay/internal/multicall/receiver":            {"overlay/peer", "overlay/protocol", "overlay/internal/multicall/echo", "overlay/internal/multicall/links", "overlay/internal/multicall/once"},
	"overlay/internal/multicall/direct":              {"overlay/peer", "overlay/protocol", "overlay/internal/multicall/links"},
	"overlay/internal/multicall/echo":                {"overlay/peer", "overlay/protocol", "overlay/internal/multicall/links"},
	"overlay/internal/multicall/links":               {"overlay/peer", "overlay/protocol"},
	"overlay/internal/multicall/once":                {"overlay/peer", "overlay/protocol"},
	"overlay/internal/state":                         {"overlay/peer", "overlay/protocol", "overlay/internal/state/shared"},
	"overlay/internal/state/groups":                  {"overlay/peer", "overlay/protocol", "overlay/internal/state"},
	"overlay/internal/state/shared":                  {"overlay/peer", "overlay/protocol"},
	"overlay/internal/core":                          {"overlay/peer", "overlay/protocol", "overlay/internal/hyparview", "overlay/internal/plumtree", "overlay/internal/directory", "overlay/internal/multicall", "overlay/internal/state", "overlay/internal/state/groups"},
	"overlay/wire":                          {"overlay/peer", "overlay/protocol"},
	"overlay/internal/sim":                           {"overlay/peer", "overlay/protocol", "overlay/internal/core", "overlay/wire", "overlay/statement", "overlay/internal/sim/eventqueue", "overlay/internal/sim/report"},
	"overlay/internal/sim/report":                    {},
	"overlay/internal/sim/eventqueue":                {},
	"overlay/internal/sim/faults":                    {"overlay/protocol", "overlay/internal/core", "overlay/internal/sim"},
	"overlay/internal/sim/figures":                   {},
	"overlay/internal/quick":                         {},
	"overlay/hostile":                       {"overlay/protocol", "overlay/wire", "overlay/keys", "overlay/internal/link", "overlay/statement"},
	"overlay/internal/explore":                       {},
	"overlay/internal/mutations":                     {},
	"overlay/keys":                          {"overlay/peer", "overlay/protocol"},
	"overlay/violations":                    {},
	"overlay/lag":                           {},
	"overlay/inbox":                         {"overlay/protocol"},
	"overlay/statement":                     {"overlay/peer", "overlay/protocol", "overlay/wire"},
	"overlay/internal/link":                          {"overlay/protocol", "overlay/wire"},
	"overlay":                               {"memory", "overlay/peer", "overlay/protocol", "overlay/internal/core", "overlay/wire", "overlay/inbox", "overlay/keys", "overlay/lag", "overlay/internal/link", "overlay/statement", "overlay/violations", "sock"},
	"discovery":                             {},
	"discovery/discoverytest":               {"discovery"},
	"discovery/keyring":                     {"discovery"},
	"discovery/targets":                     {"discovery"},
	"strategies/*":                          {"discovery", "discovery/keyring", "discovery/targets"},
	"strategies/gossip":                     {"discovery", "discovery/keyring", "sock"},
	"strategies/kubernetes":                 {"discovery", "strategies/kubernetes/delegate"},
	"strategies/kubernetes/delegate":        {"discovery"},
	"cgroup":                                {},
	"memory":                                {"cgroup"},
	"rpc/errcode":                           {"rpc/starling/v1"},
	"rpc":                                   {"memory", "overlay/peer", "overlay/protocol", "internal/codec", "rpc/entries", "rpc/errcode", "rpc/fields", "rpc/memberlist", "rpc/observe", "internal/permit", "internal/quota", "rpc/selection", "rpc/starling/v1", "rpc/verdict"},
	"internal/quota":                             {},
	"internal/permit":                            {"rpc/fields"},
	"rpc/selection":                         {"overlay/protocol", "rpc/errcode", "rpc/fields", "rpc/memberlist", "rpc/starling/v1"},
	"rpc/observe":                           {"overlay/peer", "overlay/protocol"},
	"internal/tracing":                           {"overlay/peer", "overlay/protocol", "rpc/observe"},
	"internal/tracing/tracingtest":               {},
	"rpc/fields":                            {"overlay/protocol", "rpc/errcode", "rpc/rawjson", "rpc/starling/v1"},
	"rpc/memberlist":                        {"overlay/peer", "overlay/protocol", "rpc/starling/v1"},
	"rpc/state":                             {"overlay/peer", "overlay/protocol"},
	"rpc/entries":                           {"memory", "overlay/peer", "overlay/protocol", "rpc/errcode", "rpc/fields", "internal/permit", "internal/quota", "rpc/starling/v1", "rpc/state"},
	"rpc/verdict":                           {"overlay/protocol", "internal/codec", "rpc/starling/v1"},
	"internal/codec":                             {},
	"internal/codec/*":                           {},
	"rpc/starling/v1":                       {"internal/codec"},
	"rpc/starling/v1/*":                     {"rpc/starling/v1"},
	"internal/rawsession":                        {"internal/codec"},
	"rpc/rawjson":                           {"internal/codec", "rpc/starling/v1"},
	"rpc/local":                             {"memory", "overlay/protocol", "sock", "rpc", "internal/codec", "rpc/entries", "rpc/errcode", "rpc/fields", "internal/quota", "rpc/rawjson", "internal/rawsession", "rpc/starling/v1", "rpc/starling/v1/starlingv1connect"},
	"rpc/client":                            {"internal/codec", "internal/rawsession", "rpc/starling/v1", "sock"},
	"rpc/client/clienttest":                 {"overlay", "overlay/protocol", "rpc", "rpc/local"},
	"rpc/rpctest":                           {"overlay/peer", "overlay/protocol", "overlay/internal/state/shared"},
	"cmd/starling":                          {"*"},
	"clients/conformance":                   {},
	"clients/conformance/drivers/*":         {"rpc/client"},
	"internal/config":                   {"rpc/fields", "discovery", "overlay", "overlay/keys", "overlay/protocol", "rpc", "internal/permit", "strategies/*"},
	"cmd/starling/internal/term":                     {},
	"cmd/starling/child":                    {"cmd/starling/internal/term"},
	"cmd/starling/lead":                     {"cmd/starling/child", "cmd/starling/commands", "cmd/starling/internal/term", "rpc/starling/v1"},
	"internal/inject":                   {"cmd/starling/internal/term"},
	"internal/inject/injecttest":        {},
	"internal/health":                   {},
	"cmd/starling/debug":                    {"rpc/rawjson", "rpc/starling/v1"},
	"cmd/starling/logging":                  {"internal/config"},
	"internal/page":                     {"cmd/starling/top", "rpc/errcode", "rpc/observe", "rpc/starling/v1", "sock"},
	"cmd/starling/entries":                  {"cmd/starling/commands", "cmd/starling/snapshot", "cmd/starling/internal/term", "overlay/protocol", "rpc/errcode", "rpc/starling/v1", "rpc/state"},
	"cmd/starling/snapshot":                 {"discovery", "overlay/protocol", "overlay/wire"},
	"cmd/starling/top":                      {"cmd/starling/internal/term", "rpc/starling/v1"},
	"cmd/starling/doctor":                   {"cgroup", "internal/health", "cmd/starling/snapshot", "cmd/starling/top", "discovery", "overlay", "overlay/peer", "overlay/protocol", "rpc", "rpc/starling/v1"},
	"cmd/starling/commands":                 {"cmd/starling/debug", "cmd/starling/internal/term", "cmd/starling/top", "rpc/client", "rpc/errcode", "rpc/rawjson", "rpc/starling/v1", "rpc/starling/v1/starlingv1connect"},
	"internal/localcluster/clustertest": {"internal/localcluster", "overlay/keys", "rpc/client"},
	"internal/localcluster/loadtest":    {},
	"internal/localcluster":             {"rpc/fields", "cmd/starling/commands", "cmd/starling/internal/term", "rpc/client", "rpc/starling/v1"},
}

// theirs lists for each external module which of our packages may import it, so that replacing it stays a small change. The
// longest matching prefix counts, and /* stands for any one name. No package may import a module without a row. The rule does not
// apply to tests.
var theirs = map[string][]string{
	"connectrpc.com/connect":              {"rpc/local", "rpc/starling/v1/starlingv1connect", "cmd/starling/commands", "cmd/starling/entries", "cmd/starling/lead"},
	"connectrpc.com/grpchealth":           {"rpc/local"},
	"connectrpc.com/grpcreflect":          {"rpc/local"},
	"github.com/miekg/dns":                {"strategies/dns"},
	"github.com/prometheus/client_golang": {"cmd/starling"},
	"github.com/spf13/cobra":              {"cmd/starling", "cmd/starling/*"},
	"github.com/hashicorp/memberlist":     {"strategies/gossip"},
	"github.com/hashicorp/serf":           {"strategies/gossip"},
	"go.opentelemetry.io/otel":            {"internal/tracing"},
	"go.opentelemetry.io/proto/otlp":      {"internal/tracing/tracingtest"},
	"go.uber.org/goleak":                  {"discovery/discoverytest"},
	"golang.org/x/net":                    {"rpc/local", "strategies/announce"},
	"golang.org/x/sync":                   {"*"},
	"golang.org/x/term":                   {"cmd/starling/internal/term"},
	"golang.org/x/sys":                    {"overlay", "rpc/local", "cmd/starling", "internal/localcluster"},
	"google.golang.org/genproto":          {"rpc/local", "cmd/starling/commands"},
	"google.golang.org/grpc":              {"rpc/starling/v1", "rpc/local", "rpc/client", "cmd/starling/*"},
	"google.golang.org/protobuf":          {"internal/tracing/tracingtest", "internal/codec", "internal/codec/*", "rpc/starling/v1", "internal/rawsession", "rpc/rawjson", "rpc/entries", "rpc/local", "rpc/client", "cmd/starling", "cmd/starling/*"},
	"k8s.io":                              {"strategies/kubernetes"},
	"k8s.io/client-go/kubernetes":         {}, // the typed clientset, 15 MB
	"gopkg.in/yaml.v3":                    {"internal/config", "internal/inject", "discovery/targets"},
}

// A source is one parsed .go file. Parsing means opening: `go test` caches a pass by the files the test opened, so a
// test that asked `go list` instead would keep saying ok about imports it never looked at.
type source struct {
	path, pkg string
	test      bool
	generated bool
	lines     int
	ast       *ast.File
}

func TestImportsFollowTheTable(t *testing.T) {
	for _, s := range sources(t) {
		if _, known := row(ours, s.pkg); !known {
			t.Errorf("%s: package %q has no row in arch_test.go's table", s.path, s.pkg)
			continue
		}
		for _, spec := range s.ast.Imports {
			if why := refusal(s, spec); why != "" {
				t.Errorf("%s: %s", s.path, why)
			}
		}
	}
}

// refusal returns the reason why a file may not have this import, or an empty string.
func refusal(s source, spec *ast.ImportSpec) string {
	what, _ := strconv.Unquote(spec.Path.Value)
	if mine, ok := strings.CutPrefix(what, module+"/"); ok {
		allowed, _ := row(ours, s.pkg)
		if s.test || slices.Contains(shared, mine) || slices.Contains(allowed, "*") || slices.Contains(allowed, mine) || slices.Contains(allowed, path.Dir(mine)+"/*") {
			return ""
		}
		return fmt.Sprintf("%s may not import %s", s.pkg, mine)
	}
	if first, _, _ := strings.Cut(what, "/"); !strings.Contains(first, ".") || s.test {
		return "" // the standard library
	}
	best := ""
	for prefix := range theirs {
		if (what == prefix || strings.HasPrefix(what, prefix+"/")) && len(prefix) > len(best) {
			best = prefix
		}
	}
	users := theirs[best]
	if slices.Contains(users, "*") || slices.Contains(users, s.pkg) || slices.Contains(users, path.Dir(s.pkg)+"/*") {
		return ""
	}
	return fmt.Sprintf("%s may not import %s", s.pkg, what)
}

// TestTheTypedClientsetIsNotInTheBinary: it costs 15 MB, and another's import may bring it.
func TestTheTypedClientsetIsNotInTheBinary(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "./cmd/starling").Output()
	if err != nil {
		t.Fatal(err)
	}
	if slices.Contains(strings.Split(string(out), "\n"), "k8s.io/client-go/kubernetes") {
		t.Error("k8s.io/client-go/kubernetes is in the binary")
	}
}

func TestEveryPackageSaysWhatItIs(t *testing.T) {
	said := map[string]bool{}
	for _, s := range sources(t) {
		if !s.test || s.pkg == "." {
			said[s.pkg] = said[s.pkg] || s.ast.Doc.Text() != "" || s.generated
		}
	}
	for pkg, ok := range said {
		if !ok {
			t.Errorf("%s has no package comment: what is it, and what does it never do?", pkg)
		}
	}
}

func TestNoPackageOutgrowsItsReader(t *testing.T) {
	lines := map[string]int{}
	for _, s := range sources(t) {
		if !s.test && !s.generated {
			lines[s.pkg] += s.lines
		}
	}
	for pkg, n := range lines {
		if n > packageMax {
			t.Errorf("%s has %d lines of code, more than %d: split it", pkg, n, packageMax)
		}
	}
}

// TestNoTestSleeps: if a test must wait, the code lacks a seam. Under synctest's clock sleeping costs and guesses nothing.
func TestNoTestSleeps(t *testing.T) {
	for _, s := range sources(t) {
		fake := slices.ContainsFunc(s.ast.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"testing/synctest"` })
		if !s.test || fake {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			sel, ok := n.(*ast.SelectorExpr)
			if !ok || sel.Sel.Name != "Sleep" {
				return true
			}
			if x, ok := sel.X.(*ast.Ident); ok && x.Name == "time" {
				t.Errorf("%s: a test sleeps on the real clock: wait for the event", fset.Position(n.Pos()))
			}
			return true
		})
	}
}

// elsewhere matches paths that exist on one machine only. The repository must not depend on its location.
var elsewhere = regexp.MustCompile(`(^|[^\w.$}])/(work|root|home|Users)/|\.\./shared`)

func TestNothingNamesAPathOutsideTheProject(t *testing.T) {
	walk(t, func(name string, text []byte) {
		for i, line := range strings.Split(string(text), "\n") {
			if elsewhere.MatchString(line) {
				t.Errorf("%s:%d: names a path of somebody's machine: %s", name, i+1, strings.TrimSpace(line))
			}
		}
	})
}

// row finds a package's row; a last element of * stands for any one name.
func row(table map[string][]string, pkg string) ([]string, bool) {
	if r, ok := table[pkg]; ok {
		return r, true
	}
	r, ok := table[path.Dir(pkg)+"/*"]
	return r, ok
}

func sources(t *testing.T) []source {
	t.Helper()
	var all []source
	walk(t, func(name string, text []byte) {
		if !strings.HasSuffix(name, ".go") {
			return
		}
		f, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("parse: %v", err)
			return
		}
		all = append(all, source{
			path: name, pkg: filepath.ToSlash(filepath.Dir(name)), test: strings.HasSuffix(name, "_test.go"),
			generated: ast.IsGenerated(f), lines: codeLines(string(text)), ast: f,
		})
	})
	if len(all) < 2 {
		t.Fatal("found no source: is the test run in the module's root?")
	}
	return all
}

// codeLines does not count what helps the reader.
func codeLines(text string) int {
	n := 0
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "//") {
			n++
		}
	}
	return n
}

var fset = token.NewFileSet()

// walk reads every text file of the product's module: no binaries, no other modules, nothing hidden but .ci.
func walk(t *testing.T, visit func(name string, text []byte)) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && skipped(name) {
				return filepath.SkipDir
			}
			return nil
		}
		if name == ".git" { // in a worktree it is a file
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		if !slices.Contains(text, 0) {
			visit(filepath.ToSlash(name), text)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func skipped(dir string) bool {
	base := filepath.Base(dir)
	if base == "bin" || base == "node_modules" || (strings.HasPrefix(base, ".") && base != ".ci") {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}
