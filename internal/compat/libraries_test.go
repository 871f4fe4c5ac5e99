package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// python returns an interpreter that has the dependencies of the version's library, but not the library.
func (v version) python(t *testing.T) string {
	t.Helper()
	const script = `python3 -m venv . && sed -n 's/^dependencies = \[\(.*\)\]/\1/p' "$1" | sed 's/", *"/" "/g' | xargs bin/pip install --quiet`
	return filepath.Join(must(cachedFor(filepath.Join(v.tree, "clients/python/pyproject.toml"), script))(t), "bin/python")
}

func readPython(t *testing.T, python, source string, modules ...string) surface {
	t.Helper()
	output := must(run([]string{"PYTHONPATH=" + source}, python, append([]string{"-B", "testdata/surface.py"}, modules...)...).text())(t)
	var s surface
	check(t, json.Unmarshal([]byte(output), &s))
	return s
}

func TestThePythonLibraryKeepsItsNames(t *testing.T) {
	begin(t)
	compare(t, 500, func(t *testing.T, v version) surface {
		return readPython(t, v.python(t), filepath.Join(v.tree, "clients/python/src"), "starlingmesh", "starlingmesh.aio", "starlingmesh.testing")
	})
}

func TestBreaksOfAPythonLibraryAreFound(t *testing.T) {
	begin(t)
	const sample = "class App:\n  node: str\n  def call(self, method, value=None, *, timeout=5): ...\n"
	tryPlants(t, sample, by(func(t *testing.T, source string) surface {
		return readPython(t, old.python(t), filepath.Dir(write(t, t.TempDir(), "m.py", source)), "m")
	}), []plant{
		{"node", "name", "m.App.node is missing"},
		{"timeout", "limit", "m.App.call(timeout) is missing"},
		{"method, ", "method, zone=None, ", "m.App.call(argument 2) changed"},
		{"=None", "", "m.App.call now requires value"},
		{"def", "async def", "m.App.call changed"},
		{"=5", "=5, zone=None", ""},
	})
}

// buildNode compiles a copy of the Node library of the tree $1 in the current directory, with the dependencies in $2.
const buildNode = `mkdir -p clients/node rpc && cp -R "$1/rpc/starling" rpc && cd clients/node &&
	cp -R "$1"/clients/node/src "$1"/clients/node/*.json "$1"/clients/node/*.yaml . && ln -s "$2/node_modules" . && npm run --silent build`

func nodeModules(v version) (string, error) {
	return cachedFor(filepath.Join(v.tree, "clients/node/package-lock.json"),
		`cp "$1" "$(dirname "$1")/package.json" . && npm ci --ignore-scripts --no-fund --no-audit`)
}

// oldNode returns the directory of the compiled Node library of the release.
var oldNode = sync.OnceValues(func() (string, error) {
	modules, err := nodeModules(old)
	if err != nil {
		return "", err
	}
	dir, err := cached(release[:7]+"-node", buildNode, old.tree, modules)
	return filepath.Join(dir, "clients/node"), err
})

func TestTheNodeLibraryKeepsItsTypes(t *testing.T) {
	begin(t)
	dir := t.TempDir()
	check(t, shell(dir, buildNode, current.tree, must(nodeModules(current))(t)))
	was, now := must(oldNode())(t), filepath.Join(dir, "clients/node")
	compare(t, 2, func(t *testing.T, v version) surface {
		var manifest struct {
			Name    string
			Exports map[string]any
		}
		check(t, json.Unmarshal([]byte(v.read(t, "clients/node/package.json")), &manifest))
		s := newSurface()
		for path := range manifest.Exports {
			s.Offers[manifest.Name+path[1:]] = "module"
		}
		return s
	})
	for _, b := range typeBreaks(t, filepath.Join(was, "dist/src"), filepath.Join(now, "dist/src"), "index", "testing/index") {
		t.Error(b)
	}
}

var (
	privateMember = regexp.MustCompile(`(?m)^\s*(#private;|private .*;)$`)
	wordUnion     = regexp.MustCompile(`'\w+'( \| '\w+')+`)
	exportList    = regexp.MustCompile(`export (type )?\{([^}]*)\}`)
)

// copyDeclarations copies the .d.ts files of a library in a form in which the compiler compares two versions by their public
// structure: without private members, and with string in place of each union of words. It returns these words.
func copyDeclarations(t *testing.T, from, to string) surface {
	t.Helper()
	s := newSurface()
	check(t, fs.WalkDir(os.DirFS(from), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".d.ts") {
			return err
		}
		text := privateMember.ReplaceAllString(version{tree: from}.read(t, name), "")
		write(t, to, name, wordUnion.ReplaceAllStringFunc(text, func(union string) string {
			for word := range strings.SplitSeq(union, " | ") {
				s.Offers["the word "+word] = "allowed"
			}
			return "string"
		}))
		return nil
	}))
	return s
}

// typeBreaks lets the TypeScript compiler check that each export of the modules in the directory now can replace that in was.
func typeBreaks(t *testing.T, was, now string, modules ...string) []string {
	t.Helper()
	dir := t.TempDir()
	found := breaks(copyDeclarations(t, was, filepath.Join(dir, "was")), copyDeclarations(t, now, filepath.Join(dir, "now")))
	var program strings.Builder
	for i, module := range modules {
		fmt.Fprintf(&program, "import * as was%d from './was/%s.js'; import * as now%[1]d from './now/%[2]s.js';\n", i, module)
		for _, list := range exportList.FindAllStringSubmatch(version{tree: was}.read(t, module+".d.ts"), -1) {
			for name := range strings.SplitSeq(list[2], ",") {
				name, onlyType := strings.CutPrefix(strings.TrimSpace(name), "type ")
				if name != "" {
					program.WriteString(assertions(fmt.Sprint("was", i, ".", name), fmt.Sprint("now", i, ".", name), !onlyType && list[1] == ""))
				}
			}
		}
	}
	if !strings.Contains(program.String(), "Missing") {
		t.Fatal("the library of the release has no exports")
	}
	write(t, dir, "check.ts", program.String())
	write(t, dir, "kept.d.ts", version{tree: "testdata"}.read(t, "kept.d.ts"))
	write(t, dir, "package.json", `{"type": "module"}`)
	write(t, dir, "tsconfig.json", `{"files": ["check.ts", "kept.d.ts"], "compilerOptions": {"strict": true, "noEmit": true, "skipLibCheck": true,
		"module": "nodenext", "target": "es2022", "lib": ["es2023", "esnext.disposable"], "types": ["node"]}}`)
	dependencies := filepath.Join(must(nodeModules(old))(t), "node_modules")
	check(t, os.Symlink(dependencies, filepath.Join(dir, "node_modules")))
	if _, err := run(nil, filepath.Join(dependencies, ".bin/tsc"), "--pretty", "-p", dir).text(); err != nil {
		found = append(found, regexp.MustCompile("\x1b\\[[0-9;]*m").ReplaceAllString(err.Error(), ""))
	}
	return found
}

// assertions returns TypeScript that compiles if the export now can replace the export was.
func assertions(was, now string, isValue bool) string {
	lines := []string{"type _ = None<Missing<WAS, NOW>>"}
	if strings.HasSuffix(was, "Options") || strings.HasSuffix(was, "Targets") {
		lines = append(lines, "(given: Written<WAS>): Written<NOW> => given")
	} else {
		lines = append(lines, "(returned: NOW): WAS => returned", "type _ = None<Shortened<WAS, NOW>>")
	}
	if isValue {
		lines = append(lines, "const _: typeof WAS = NOW")
	}
	return strings.NewReplacer("WAS", was, "NOW", now).Replace("{ " + strings.Join(lines, " }\n{ ") + " }\n")
}

func TestBreaksOfANodeLibraryAreFound(t *testing.T) {
	begin(t)
	const sample = `interface CallOptions { timeout?: number; confirm?: 'node' | 'handler' }
declare class App {
  #private;
  call(method: string, options?: CallOptions): Promise<number>;
}
export { App, type CallOptions };`
	tryPlants(t, sample, func(t *testing.T, was, now string) []string {
		return typeBreaks(t, filepath.Dir(write(t, t.TempDir(), "index.d.ts", was)), filepath.Dir(write(t, t.TempDir(), "index.d.ts", now)), "index")
	}, []plant{
		{"call(", "ask(", "Missing<was0.App"},
		{"timeout?", "limit?", "Missing<was0.CallOptions"},
		{"timeout?", "timeout", "Written<was0.CallOptions"},
		{"<number>", "<string>", "returned: now0.App"},
		{", options?: CallOptions", "", "Shortened<was0.App"},
		{"'handler'", "'done'", "the word 'handler' is missing"},
		{"'handler' }\ndeclare class App {", "'handler' | 'all'; zone?: string }\ndeclare class App {\n  cast(): void;", ""},
	})
}

// scenarios selects from the conformance suite of the release. It omits those that mostly wait for a failure to be detected.
const scenarios = `payload|does_not_exist|members_are_listed|owner_of_a_key|wait_for_members|keeps_its_type|knows_the_caller|error_of_a_handler|` +
	`without_a_handler|caller_cancels|one_result_for_each|Targets_select|streamed_multicall|without_a_reply|deletes_its_entry|` +
	`leads_at_a_time|outlive|merges_values|state_group|in_order|publisher_can_wait|registered_again`

// copyRepaired copies the scenarios and the HTTP driver of the release, without the two races that make them fail by chance.
func copyRepaired(t *testing.T, dir string) {
	t.Helper()
	for _, part := range []string{"scenarios", "drivers/http"} {
		check(t, os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(old.tree, "clients/conformance", part))))
	}
	for _, r := range []struct{ file, after, add string }{
		// The server must have the request before it is killed.
		{"scenarios/results.txt", `fast sees {"saw": "result", "node": "node-1", "verdict": "replied"}` + "\n", `server sees {"saw": "request"}` + "\n"},
		// A driver that exits between two polls leaves its methods for a minute, which is as long as the next scenario waits.
		{"drivers/http/serve.go", `"wait": "1ms",`, ` "keep": "20s",`},
	} {
		before, rest, found := strings.Cut(version{tree: dir}.read(t, r.file), r.after)
		if !found {
			t.Fatalf("%s of the release lacks %q", r.file, r.after)
		}
		write(t, dir, r.file, before+r.after+r.add+rest)
	}
}

func TestClientLibrariesOfTheReleaseWorkWithTheNewSidecar(t *testing.T) {
	begin(t)
	built := must(cached(release[:7]+"-drivers", `cd "$1/clients/conformance" && go test -c -vet=off -buildvcs=false -trimpath -o "$OLDPWD/suite" . &&
		go build -buildvcs=false -trimpath -o "$OLDPWD/" ./drivers/go`, old.tree))(t)
	suite := filepath.Join(old.tree, "clients/conformance")
	python := fmt.Sprintf("env PYTHONPATH=%q %q %q", filepath.Join(old.tree, "clients/python/src"), old.python(t), filepath.Join(suite, "drivers/python/driver.py"))
	dir := t.TempDir()
	copyRepaired(t, dir)
	check(t, shell(suite, `go build -buildvcs=false -trimpath -o "$1/driver" "$1"/drivers/http/*.go`, dir))
	write(t, dir, "drivers/node/driver.mjs",
		strings.Replace(old.read(t, "clients/conformance/drivers/node/driver.mjs"), "../../../node", must(oldNode())(t), 1))
	drivers := map[string]string{
		"go": fmt.Sprintf("%q", filepath.Join(built, "go")), "http": fmt.Sprintf("%q", filepath.Join(dir, "driver")),
		"node": "node driver.mjs", "python": python, "python-asyncio": python + " --asyncio",
	}
	for name, command := range drivers {
		for file, script := range map[string]string{"build": "true", "run": "exec " + command} {
			check(t, shell(dir, `mkdir -p "$1" && printf '#!/bin/sh\n%s\n' "$3" >"$1/$2" && chmod +x "$1/$2"`, "drivers/"+name, file, script))
		}
	}
	err := shell(dir, `"$1" -test.v -test.parallel 8 -test.timeout 15m -test.run "TestConformance/./($2)" -sdk all -starling "$3" >log 2>&1`,
		filepath.Join(built, "suite"), scenarios, current.binary)
	log := version{tree: dir}.read(t, "log")
	passed := strings.Count(log, "        --- PASS")
	if err != nil || passed < 20*len(drivers) {
		t.Fatalf("%d scenarios passed: %v\n%s", passed, err, log)
	}
	t.Logf("%d scenarios passed with %d drivers", passed, len(drivers))
}
