package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const events = `go test -json ./...
{"Action":"start","Package":"a"}
{"Action":"run","Package":"a","Test":"TestGood"}
{"Action":"run","Package":"a","Test":"TestGood/part"}
{"Action":"output","Package":"a","Test":"TestGood/part","Output":"noise\n"}
{"Action":"pass","Package":"a","Test":"TestGood/part","Elapsed":1}
{"Action":"pass","Package":"a","Test":"TestGood","Elapsed":2}
{"Action":"run","Package":"a","Test":"TestSkipped"}
{"Action":"skip","Package":"a","Test":"TestSkipped"}
{"Action":"run","Package":"a","Test":"TestBad"}
{"Action":"output","Package":"a","Test":"TestBad","Output":"got 1, want 2\n"}
{"Action":"fail","Package":"a","Test":"TestBad","Elapsed":30}
{"Action":"run","Package":"a","Test":"TestHangs"}
{"Action":"output","Package":"a","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"a","Elapsed":600}
{"Action":"build-output","ImportPath":"b","Output":"undefined: x\n"}
{"Action":"start","Package":"b"}
{"Action":"fail","Package":"b","FailedBuild":"b"}
`

func report(t *testing.T, stage ...string) (out, dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range map[string]string{
		"stages":      "lint FAILED 6 3 3\nadvice warning 1 0 0\ntest FAILED 90 120 30\nclients FAILED 1 0 0\n",
		"lint.log":    "x.go:1: unused\n",
		"advice.log":  "",
		"test.log":    events,
		"clients.log": "",
		"clients.python.xml": `<testsuites><testsuite><testcase name="test_good" time="40"/>` +
			`<testcase name="test_bad" time="0.5"><failure/></testcase></testsuite></testsuites>`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b strings.Builder
	if err := run(&b, append([]string{dir}, stage...)); err != nil {
		t.Fatal(err)
	}
	return b.String(), dir
}

func TestEveryKindOfFailureIsCounted(t *testing.T) {
	out, _ := report(t)
	for _, want := range []string{"stage lint", "a TestBad", "a TestHangs", "b (package) (stage test)\nundefined: x", "python test_bad"} {
		if !strings.Contains(out, "--- FAIL: "+want) {
			t.Errorf("the failure of %s is missing", want)
		}
	}
	if !strings.HasSuffix(out, "\n1 skipped\n2 passed, 5 failed\n") || !strings.Contains(out, "1.5 min, CPU   2.5 min") {
		t.Errorf("wrong counts or times:\n%s", out)
	}
}

func TestDurationsAreRecordedWithTheSlowestFirst(t *testing.T) {
	_, dir := report(t)
	record, err := os.ReadFile(filepath.Join(dir, "tests.tsv"))
	if err != nil {
		t.Fatal(err)
	}
	if got := string(record); !strings.HasPrefix(got, "40.00\tpass\tclients\tpython\ttest_good\n30.00\tfail\ttest\ta\tTestBad\n") ||
		!strings.Contains(got, "1.00\tpass\ttest\ta\tTestGood/part\n") {
		t.Errorf("tests.tsv:\n%s", got)
	}
}

func TestTheOutputOfAStageOmitsTestsThatPassed(t *testing.T) {
	out, _ := report(t, "test")
	for text, want := range map[string]bool{"got 1, want 2": true, "test timed out": true, "undefined: x": true, "noise": false} {
		if strings.Contains(out, text) != want {
			t.Errorf("contains %q: want %v\n%s", text, want, out)
		}
	}
}
