package quick_test

import (
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"

	_ "pgregory.net/rapid" // defines -rapid.seed

	"github.com/starlingmesh/starling/internal/testing/quick"
)

var seeds = flag.Uint64("seeds", 100, "an example of a flag that a package defines")

// The test runs its own binary, which then only prints its settings.
func TestOnlyAFlagSelectsTheLongParts(t *testing.T) {
	if os.Getenv("PRINT_SETTINGS") != "" {
		t.Logf("%d seeds, rapid %v", quick.Seeds(*seeds), flag.Lookup("rapid.seed").Value)
		return
	}
	for _, tt := range []struct{ flags, seed, want string }{
		{"", "", "10 seeds, rapid 1"},
		{"-test.short", "", "10 seeds, rapid 1"},
		{"-rapid.seed=7", "", "10 seeds, rapid 7"},
		{"-test.short=false", "", "100 seeds, rapid 1"},
		{"-test.short=false", "0", "100 seeds, rapid 0"},
		{"-seeds 500", "", "500 seeds, rapid 1"},
		{"-seeds 500 -test.short", "", "50 seeds, rapid 1"},
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-test.v "+tt.flags)...)
		child.Env = append(os.Environ(), "PRINT_SETTINGS=1", "RAPID_SEED="+tt.seed)
		out, err := child.CombinedOutput()
		if err != nil || !strings.Contains(string(out), tt.want) {
			t.Errorf("%q with RAPID_SEED=%s: %v, want %q in:\n%s", tt.flags, tt.seed, err, tt.want, out)
		}
	}
}

func TestAHeavyTestRunsOnlyOnRequest(t *testing.T) {
	if os.Getenv("PRINT_SETTINGS") != "" {
		quick.SkipHeavy(t)
		return
	}
	for _, tt := range []struct{ flags, variable, want string }{
		{"", "", "SKIP"},
		{"-test.short", "", "SKIP"},
		{"-test.short", "1", "PASS"},
		{"-test.short=false", "", "PASS"},
		{"-test.run=Heavy", "", "PASS"},
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-test.v "+tt.flags)...)
		child.Env = append(os.Environ(), "PRINT_SETTINGS=1", quick.HeavyVariable+"="+tt.variable)
		out, err := child.CombinedOutput()
		if want := "--- " + tt.want + ": " + t.Name(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%q with the variable %q: %v, want %q in:\n%s", tt.flags, tt.variable, err, want, out)
		}
	}
}
