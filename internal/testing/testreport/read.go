package main

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Results of a test, as `go test -json` names them.
const (
	passed  = "pass"
	failed  = "fail"
	skipped = "skip"
)

// module is removed from the names of packages.
const module = "github.com/starlingmesh/starling/"

// A test is one run of a test.
type test struct {
	stage, suite, name string
	sub                bool // a subtest of Go; it is recorded, but only its parent is counted
	result             string
	seconds            float64
	output             []string // lines
}

// readStage returns the tests of a stage, and the lines of its output that belong to no test.
func readStage(dir, stage string) (tests []*test, other []string, err error) {
	log, err := os.ReadFile(filepath.Join(dir, stage+".log")) //nolint:gosec // the user names the directory
	if err != nil {
		return nil, nil, err
	}
	tests, other = readEvents(string(log))
	reports, err := filepath.Glob(filepath.Join(dir, stage+".*.xml"))
	if err != nil {
		return nil, nil, err
	}
	for _, file := range reports {
		text, err := os.ReadFile(file) //nolint:gosec // as above
		if err != nil {
			return nil, nil, err
		}
		language := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), stage+"."), ".xml")
		var all suite
		if err := xml.Unmarshal(text, &all); err != nil { //nolint:gosec // our own tests wrote it, and may have been killed meanwhile
			tests = append(tests, &test{suite: language, name: "(report)", result: failed, output: []string{fmt.Sprintln(err)}})
		}
		tests = append(tests, all.tests(language)...)
	}
	for _, t := range tests {
		t.stage = stage
	}
	return tests, other, nil
}

// readEvents reads the output of `go test -json`. A test that never ends has failed. A package that fails without a failed test,
// for example because it does not compile, counts as one failed test.
func readEvents(log string) (tests []*test, other []string) {
	type key struct{ suite, name string }
	running := map[key]*test{}
	builds := map[string][]string{}
	first := map[string]int{} // index in tests at the start of each package, which a stage can test more than once
	for line := range strings.Lines(log) {
		var e struct {
			Action, Package, Test, Output, ImportPath, FailedBuild string
			Elapsed                                                float64
		}
		if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
			other = append(other, line)
			continue
		}
		k := key{strings.TrimPrefix(e.Package, module), e.Test}
		t := running[k]
		switch {
		case e.Action == "start" || e.Action == "run":
			t = &test{suite: k.suite, name: k.name, sub: strings.Contains(k.name, "/"), result: failed}
			if running[k] = t; k.name == "" {
				first[k.suite] = len(tests)
			} else {
				tests = append(tests, t)
			}
		case e.Output != "" && t != nil:
			if !strings.HasPrefix(e.Output, "=== ") && !strings.HasPrefix(e.Output, "--- FAIL") {
				t.output = append(t.output, e.Output)
			}
		case e.Output != "":
			other = append(other, e.Output)
			builds[e.ImportPath] = append(builds[e.ImportPath], e.Output)
		case t != nil && (e.Action == passed || e.Action == failed || e.Action == skipped):
			t.result, t.seconds = e.Action, e.Elapsed
			if k.name != "" || e.Action != failed {
				continue
			}
			if slices.ContainsFunc(tests[first[k.suite]:], func(o *test) bool { return o.suite == k.suite && o.result == failed }) {
				other = append(other, t.output...)
			} else {
				if t.name = "(package)"; e.FailedBuild != "" {
					t.output = builds[e.FailedBuild]
				}
				tests = append(tests, t)
			}
		}
	}
	return tests, other
}

// A suite is an element testsuites or testsuite of a JUnit report.
type suite struct {
	Suites []suite `xml:"testsuite"`
	Cases  []struct {
		Name     string   `xml:"name,attr"`
		Seconds  float64  `xml:"time,attr"`
		Failures []string `xml:"failure"`
		Errors   []string `xml:"error"`
		Skipped  []string `xml:"skipped"`
	} `xml:"testcase"`
}

func (s suite) tests(language string) (tests []*test) {
	for _, c := range s.Cases {
		t := &test{suite: language, name: c.Name, result: passed, seconds: c.Seconds}
		if problems := slices.Concat(c.Failures, c.Errors); len(problems) > 0 {
			t.result, t.output = failed, slices.Collect(strings.Lines(strings.Join(problems, "\n")+"\n"))
		} else if len(c.Skipped) > 0 {
			t.result = skipped
		}
		tests = append(tests, t)
	}
	for _, inner := range s.Suites {
		tests = append(tests, inner.tests(language)...)
	}
	return tests
}
