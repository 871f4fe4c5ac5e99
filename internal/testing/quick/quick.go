// Package quick makes a plain `go test` quick and repeatable. In a package whose tests import it, -short is the
// default, and property tests have a fixed seed. `go test -short=false` runs the long parts too, and the
// heavy tests, which call [SkipHeavy].
//
// The switch is Go's own flag, because libraries such as rapid and discoverytest read it, and because Go's test cache
// never takes the result of a quick run for that of a full one.
package quick

import (
	"flag"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

//nolint:gochecknoinits // the defaults must be set before the test binary parses its flags
func init() {
	// Package rapid reads the variable after this function, because Go initializes packages in the order of their paths.
	if os.Getenv("RAPID_SEED") == "" {
		_ = os.Setenv("RAPID_SEED", "1") // the name is valid
	}
	if slices.ContainsFunc(os.Args[1:], isOwnFlag) {
		return
	}
	testing.Init()
	_ = flag.Set("test.short", "true") // Init has defined it

	// Tests have small heaps and much garbage. Under another name, a test binary acts as the product.
	if os.Getenv("GOGC") == "" && strings.HasSuffix(os.Args[0], ".test") {
		debug.SetGCPercent(400)
	}
}

// isOwnFlag reports whether an argument is a flag that the tests of a package define, such as -seeds. It asks for a
// particular run, which must not be cut short. The flags of libraries have a prefix, as in -test.run.
func isOwnFlag(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return strings.HasPrefix(name, "-") && !strings.Contains(name, ".")
}

// RunWaiting is the TestMain of a package whose parallel tests mostly wait for the real clock. By default, Go would run
// only one of them for each core. An explicit -parallel still applies.
func RunWaiting(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // package testing has defined it
	m.Run()
}

// Share reduces the seeds: the quick run tries one of every Share seeds.
const Share = 10

// Seeds returns how many of the seeds of a test to try: all, or a tenth of them with -short, at least one.
func Seeds(all uint64) uint64 {
	if testing.Short() {
		return max(1, all/Share)
	}
	return all
}

// HeavyVariable is the environment variable that adds the heavy tests, in their short form, to a quick run.
const HeavyVariable = "STARLING_TEST_HEAVY"

// SkipHeavy skips a test in a quick run. A test is heavy if it needs much CPU time, or if a timeout of the product can
// fail it on a busy machine. It runs with -short=false, with [HeavyVariable], or if -run selects it.
func SkipHeavy(t *testing.T) {
	t.Helper()
	isSelected := flag.Lookup("test.run").Value.String() != ""
	isWanted := isSelected || os.Getenv(HeavyVariable) != ""
	if testing.Short() && !isWanted {
		t.Skipf("the test is heavy; set %s=1 or -short=false", HeavyVariable)
	}
}
