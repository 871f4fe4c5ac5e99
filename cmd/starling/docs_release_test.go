package main

import (
	"flag"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var releaseTree = flag.String("release-tree", "", "run the pages in this `directory`, which has the source of a release")

// otherMachines matches a discovery section with example addresses, to which a test must not connect.
var otherMachines = regexp.MustCompile(`(?m)^discovery:\n(  .*\n)*? +contacts: \["192\.168\..*\n`)

// TestPagesOfARelease runs the pages of a release, as [TestDocs] runs the present ones. Text for people can change, and
// all output can grow, so it requires only the words that a program can depend on. `make compat` runs it.
func TestPagesOfARelease(t *testing.T) {
	if *releaseTree == "" {
		t.Skip("it needs a release; run `make compat`")
	}
	tree, pages := os.DirFS(*releaseTree), 0
	err := fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, "/node_modules") || strings.HasSuffix(name, "/.venv") {
			return fs.SkipDir // the benchmark installs libraries in a tree, and their pages are not ours to run
		}
		if err != nil || !strings.HasSuffix(name, ".md") {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		p := parsePage(otherMachines.ReplaceAllString(string(text), ""))
		// These steps compare a page with the source code.
		p.steps = slices.DeleteFunc(p.steps, func(s step) bool { return strings.HasPrefix(s.command, "cat <<") })
		if len(p.steps) > 0 {
			pages++
			t.Run(name, p.checkPromises)
		}
		return err
	})
	if err != nil || pages == 0 {
		t.Errorf("found %d pages: %v", pages, err)
	}
}

func (p *document) checkPromises(t *testing.T) {
	t.Parallel()
	if program := p.missingProgram(); program != "" {
		t.Fatalf("the page uses %s; install it", program) // `make compat` would not show a skip
	}
	for i, output := range p.run(t) {
		s := p.steps[i]
		if s.hidden {
			continue
		}
		if problem := brokenPromise(s.command, p.expected(s), output); problem != "" {
			t.Errorf("line %d: %s: %s\nprinted:\n%s\nin the page:\n%s", s.first, s.command, problem, output, p.expected(s))
		}
	}
}

var (
	forPeople   = regexp.MustCompile(`^(\w+=\S+ )*(starling|dev|order)\b`)
	forPrograms = regexp.MustCompile(`\b(json|state get)\b`)
	errorLine   = regexp.MustCompile(`(?m)^starling: `)
	anyWord     = regexp.MustCompile(`[\w-]+`)
	// keyword matches the names of nodes, their status, verdicts and error codes.
	keyword = regexp.MustCompile(`\b(node-\d+|alive|down|left|replied|rejected|unreachable|[a-zA-Z]+_[a-zA-Z_]+)\b`)
)

// brokenPromise returns what a user of the page would miss in the output of a command, or an empty string.
func brokenPromise(command, page, output string) string {
	if errorLine.MatchString(output) && !errorLine.MatchString(page) && !strings.Contains(page, "…") {
		return "it has a new error"
	}
	for _, v := range variable {
		page, output = v.part.ReplaceAllString(page, " "), v.part.ReplaceAllString(output, " ")
	}
	promised := anyWord
	if forPeople.MatchString(command) && !forPrograms.MatchString(command) {
		promised = keyword
	}
	rest := output
	for _, word := range promised.FindAllString(page, -1) {
		_, after, found := strings.Cut(rest, word)
		if !found {
			return "it lacks " + word
		}
		rest = after
	}
	return ""
}

func TestOnlyALossBreaksThePromiseOfAPage(t *testing.T) {
	for _, c := range []struct{ command, page, output, want string }{
		{"starling multicall m", "node-1 replied in 5ms", "node-1 serving replied after 1s", ""},
		{"starling multicall m", "node-1 replied", "node-1 timed_out", "it lacks replied"},
		{"starling state put b k v", "", "starling: not joined", "it has a new error"},
		{"starling status -o json", `{"alive": 3}`, `{"down": 0, "alive": 3}`, ""},
		{"python report.py", "total 45", "total None", "it lacks 45"},
	} {
		if got := brokenPromise(c.command, c.page, c.output); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
