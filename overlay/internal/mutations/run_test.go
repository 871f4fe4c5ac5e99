package mutations

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	all  = flag.Bool("all", false, "build and test all mutants")
	only = flag.String("only", "", "with -all: only the mutants of this invariant")
	find = flag.Uint64("find", swarmSeeds, "with -all: try the seeds up to this one if the seed in the table does not find the mutant")
)

// root is the directory of the module.
const root = "../../.."

// testTimeout is the maximum duration of a test. A mutant that hangs is found by it.
const testTimeout = 40 * time.Second

// TestEveryMutationApplies checks that the old text of each mutation occurs exactly once.
func TestEveryMutationApplies(t *testing.T) {
	for _, m := range table {
		if _, err := m.patched(); err != nil {
			t.Error(err)
		}
		if m.by.seed > swarmSeeds {
			t.Errorf("%s: TestSwarm does not run seed %d by default", m.invariant, m.by.seed)
		}
	}
}

// A test that was renamed would not run, and would therefore pass with each mutant.
func TestTheTestOfEveryMutationExists(t *testing.T) {
	for _, m := range table {
		files, _ := filepath.Glob(filepath.Join(root, m.by.pkg, "*_test.go")) // the pattern is valid
		name, _, _ := strings.Cut(m.by.test, "/")
		if !slices.ContainsFunc(files, func(file string) bool {
			text, err := os.ReadFile(file)
			return err == nil && bytes.Contains(text, []byte("func "+name+"("))
		}) {
			t.Errorf("%s: %s has no test %s", m.invariant, m.by.pkg, name)
		}
	}
}

// TestEveryInvariantHasItsMutationOrIsListedAsOpen checks that the table is complete.
func TestEveryInvariantHasItsMutationOrIsListedAsOpen(t *testing.T) {
	all := invariants(t)
	for name, what := range all {
		has := slices.ContainsFunc(table, func(m mutation) bool { return m.invariant == name })
		if _, isOpen := open[name]; has == isOpen {
			t.Errorf("%s (%s): has a mutation: %v, but is listed as open: %v", name, what, has, isOpen)
		}
	}
	for _, m := range table {
		if all[m.invariant] == "" {
			t.Errorf("there is no invariant %s", m.invariant)
		}
	}
}

// TestEveryMutationIsCaught builds and tests the mutants, and prints which test found each.
func TestEveryMutationIsCaught(t *testing.T) {
	if !*all {
		t.Skip("make soak PART=mutations tests the mutants")
	}
	bin := t.TempDir()
	lines := make([]string, len(table))
	var wg sync.WaitGroup
	slots := make(chan struct{}, runtime.NumCPU())
	for i, m := range slices.Backward(table) { // the slowest is near the end of the table
		if *only != "" && m.invariant != *only {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			start := time.Now()
			how, err := m.test(filepath.Join(bin, fmt.Sprint(i)))
			if err != nil {
				t.Error(err)
				how = "NOT FOUND"
			}
			lines[i] = fmt.Sprintf("%-4s %-74s %4.1f s  %s", m.invariant, m.what, time.Since(start).Seconds(), how)
		})
	}
	wg.Wait()
	fmt.Printf("%-4s %-74s %6s  %s\n", "", "mutation", "time", "found by")
	for _, line := range lines {
		if line != "" {
			fmt.Println(line)
		}
	}
	for name, why := range open {
		fmt.Printf("%-4s has no mutation: %s\n", name, why)
	}
}

// patched returns the file with the mutation.
func (m *mutation) patched() ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		return nil, err
	}
	if n := bytes.Count(text, []byte(m.old)); n != 1 {
		return nil, fmt.Errorf("%s: in %s, this text occurs %d times instead of once: %s", m.invariant, m.file, n, m.old)
	}
	return bytes.Replace(text, []byte(m.old), []byte(m.new), 1), nil
}

// test builds the mutant and runs its test. It returns a description of the test that found it.
func (m *mutation) test(bin string) (how string, err error) {
	if err := m.build(bin); err != nil {
		return "", err
	}
	seeds := []uint64{m.by.seed}
	for s := uint64(1); m.by.seed > 0 && s <= *find; s++ {
		seeds = append(seeds, s)
	}
	var out string
	for _, seed := range seeds {
		if out, err = m.run(bin, seed); err != nil {
			return "", err
		}
		if strings.Contains(out, m.want()) {
			if seed != m.by.seed { // the random faults of the seed have changed
				return fmt.Sprintf("TestSwarm with seed %d, but the table has seed %d", seed, m.by.seed), nil
			}
			return m.by.String(), nil
		}
	}
	if len(out) > 1500 {
		out = out[:1500] + "…"
	}
	return "", fmt.Errorf("%s: %s: the output of %s does not contain %q: %s", m.invariant, m.what, m.by, m.want(), out)
}

// build builds the test binary of the mutant.
func (m *mutation) build(bin string) error {
	text, err := m.patched()
	if err != nil {
		return err
	}
	if err := os.WriteFile(bin+".go", text, 0o600); err != nil {
		return err
	}
	original, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		return err
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: bin + ".go"}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(bin+".json", overlay, 0o600); err != nil {
		return err
	}
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay="+bin+".json", "-o="+bin, "./"+m.by.pkg)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: the mutant of %s does not build: %w\n%s", m.invariant, m.file, err, out)
	}
	return nil
}

// run runs the test with a mutant, and returns its output. It returns an error if the test could not run.
func (m *mutation) run(bin string, seed uint64) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*testTimeout)
	defer cancel()
	args := []string{"-test.run=^" + m.by.test + "$", "-test.short=false", "-test.timeout=" + testTimeout.String()}
	switch {
	case seed > 0:
		args = append(args, fmt.Sprintf("-seed=%d", seed))
	case m.by.rapid:
		args = append(args, "-rapid.seed=1", "-rapid.nofailfile", "-rapid.shrinktime=0s")
	}
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Dir = filepath.Join(root, m.by.pkg)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return "", fmt.Errorf("%s: %w", m.invariant, err)
	}
	if err == nil {
		return "the test passed", nil
	}
	return string(out), nil
}
