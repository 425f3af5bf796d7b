// Package testseed gives random tests their seeds. The seeds are fixed, so that a commit gets the same verdict twice,
// unless the environment variable TIERQ_TEST_SEED names another. `make fault NAME=soak` sets a fresh one.
//
// Importing the package also fixes the seed of every rapid test in the test binary. RAPID_SEED and -rapid.seed still
// take precedence.
package testseed

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	_ "pgregory.net/rapid" // defines -rapid.seed before init sets it
)

const variable = "TIERQ_TEST_SEED"

func init() {
	seed, err := choose(1)
	if err == nil && os.Getenv("RAPID_SEED") == "" {
		err = flag.Set("rapid.seed", strconv.FormatUint(seed, 10))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
}

// Or returns the seed that TIERQ_TEST_SEED names, or fixed if the variable is not set. Or logs the seed.
func Or(t testing.TB, fixed uint64) uint64 {
	t.Helper()
	seed, err := choose(fixed)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("seed %d (%s sets another)", seed, variable)
	return seed
}

// Several returns n consecutive seeds that start at Or(t, first).
func Several(t testing.TB, first uint64, n int) []uint64 {
	t.Helper()
	first = Or(t, first)
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}

func choose(fixed uint64) (uint64, error) {
	text := os.Getenv(variable)
	if text == "" {
		return fixed, nil
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seed == 0 { // rapid takes 0 for "any"
		return 0, fmt.Errorf("%s=%q: give a whole number above 0, or unset the variable", variable, text)
	}
	return seed, nil
}
