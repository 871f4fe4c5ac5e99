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

// pythonPath returns the environment variable with which Python finds the version's library.
func (v version) pythonPath() string {
	return "PYTHONPATH=" + filepath.Join(v.tree, "clients/python/src")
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
		source := filepath.Join(v.tree, "clients/python/src")
		return readPython(t, v.python(t), source, "starlingmesh", "starlingmesh.aio", "starlingmesh.testing")
	})
}

func TestBreaksOfAPythonLibraryAreFound(t *testing.T) {
	beginLong(t)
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

var oldNode = sync.OnceValues(func() (string, error) {
	modules, err := nodeModules(old)
	if err != nil {
		return "", err
	}
	dir, err := cached(old.commit+"-node", buildNode, old.tree, modules)
	return filepath.Join(dir, "clients/node"), err
})

// node returns the directory of the compiled Node library. The Makefile builds that of the working tree.
func (v version) node(t *testing.T) string {
	t.Helper()
	if v == current {
		return filepath.Join(v.tree, "clients/node")
	}
	return must(oldNode())(t)
}

func TestTheNodeLibraryKeepsItsTypes(t *testing.T) {
	begin(t)
	was, now := old.node(t), current.node(t)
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
	privateMember = regexp.MustCompile(`(?m)^\s*(#private;|private .*;|protected constructor.*;)$`)
	wordUnion     = regexp.MustCompile(`(\b(Pick|Omit)<[^,\n]*, )?'\w+'( \| '\w+')+`)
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
			if !strings.HasPrefix(union, "'") {
				return union // the words of Pick and Omit are names of fields, which the compiler compares
			}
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
	declared := readDeclarations(t, was)
	var program strings.Builder
	for i, module := range modules {
		fmt.Fprintf(&program, "import * as was%d from './was/%s.js'; import * as now%[1]d from './now/%[2]s.js';\n", i, module)
		for _, list := range exportList.FindAllStringSubmatch(version{tree: was}.read(t, module+".d.ts"), -1) {
			for name := range strings.SplitSeq(list[2], ",") {
				name, onlyType := strings.CutPrefix(strings.TrimSpace(name), "type ")
				oldName, newName := fmt.Sprint("was", i, ".", name), fmt.Sprint("now", i, ".", name)
				switch {
				case name == "":
				case strings.Contains(declared, "function "+name+"("):
					program.WriteString(functionAssertions(oldName, newName))
				case regexp.MustCompile(`(type|interface) ` + name + `<\w+>`).MatchString(declared): // without a default
					program.WriteString(assertions(oldName+"<unknown>", newName+"<unknown>", false))
				default:
					program.WriteString(assertions(oldName, newName, !onlyType && list[1] == ""))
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
		"module": "nodenext", "target": "esnext", "lib": ["esnext"], "types": ["node"]}}`)
	dependencies := filepath.Join(must(nodeModules(old))(t), "node_modules")
	check(t, os.Symlink(dependencies, filepath.Join(dir, "node_modules")))
	if _, err := run(nil, filepath.Join(dependencies, ".bin/tsc"), "--pretty", "-p", dir).text(); err != nil {
		found = append(found, regexp.MustCompile("\x1b\\[[0-9;]*m").ReplaceAllString(err.Error(), ""))
	}
	return found
}

// readDeclarations returns the text of the .d.ts files in a directory.
func readDeclarations(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	for _, name := range must(fs.Glob(os.DirFS(dir), "*.d.ts"))(t) {
		all.WriteString(version{tree: dir}.read(t, name))
	}
	return all.String()
}

// functionAssertions is like assertions for a function, whose name is no type.
func functionAssertions(was, now string) string {
	const text = "{ const _: typeof WAS = NOW }\n{ type _ = None<Shortened<{ f: typeof WAS }, { f: typeof NOW }>> }\n"
	return strings.NewReplacer("WAS", was, "NOW", now).Replace(text)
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
	beginLong(t)
	const sample = `interface CallOptions { timeout?: number; confirm?: 'node' | 'handler' }
declare class App {
  #private;
  call(method: string, options?: CallOptions): Promise<number>;
}
declare function configure(values: { strict?: boolean; large?: boolean }): void;
type List<T> = T[] & { incomplete?: string };
export { App, type CallOptions, configure, type List };`
	tryPlants(t, sample, func(t *testing.T, was, now string) []string {
		return typeBreaks(t, filepath.Dir(write(t, t.TempDir(), "index.d.ts", was)), filepath.Dir(write(t, t.TempDir(), "index.d.ts", now)), "index")
	}, []plant{
		{"call(", "ask(", "Missing<was0.App"},
		{"timeout?", "limit?", "Missing<was0.CallOptions"},
		{"timeout?", "timeout", "Written<was0.CallOptions"},
		{"<number>", "<string>", "returned: now0.App"},
		{", options?: CallOptions", "", "Shortened<was0.App"},
		{"; large?: boolean", "", "Shortened<{ f: typeof was0.configure"},
		{"incomplete?", "partial?", "Missing<was0.List"},
		{"'handler'", "'done'", "the word 'handler' is missing"},
		{"'handler' }\ndeclare class App {", "'handler' | 'all'; zone?: string }\ndeclare class App {\n  cast(): void;", ""},
	})
}
