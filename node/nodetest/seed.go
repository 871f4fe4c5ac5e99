package nodetest

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const seedVariable = "NODETEST_SEED"

// Seed returns the seed from the environment. The default is 1, so that a failure belongs to the change. For 0, it
// returns a new seed, which is never 0. The log of the test shows how to repeat it.
func Seed(t *testing.T) uint64 {
	t.Helper()
	text := cmp.Or(os.Getenv(seedVariable), "1")
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s is %q, want a number", seedVariable, text)
	}
	seed = cmp.Or(seed, 1+rand.Uint64N(1e9))
	t.Logf("repeat with %s=%d", seedVariable, seed)
	return seed
}

func selectSeed(t *testing.T, o Options) uint64 {
	t.Helper()
	if o.Seed != 0 {
		return o.Seed
	}
	return Seed(t)
}
