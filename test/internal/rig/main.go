//go:build linux

package rig

import (
	"flag"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/tierq/tierq/internal/testtier"
)

// Flags holds the flags that all test packages with fleets share. [Run] parses them.
var Flags = struct {
	Seed           uint64
	Rounds         int
	Drills, Keep   bool
	Cooling, Heavy bool
	Log, Release   string
	program, other string
}{Seed: 20260730, Rounds: 2, Log: "info"}

// Run parses the flags and runs the tests. A package's TestMain calls it. Up to parallel tests run at once unless
// -parallel is given: fleets wait more than they compute, so Go's default of one test a core leaves cores idle.
func Run(m *testing.M, parallel int) {
	flag.Uint64Var(&Flags.Seed, "seed", Flags.Seed, "seed of everything that is random")
	flag.IntVar(&Flags.Rounds, "rounds", Flags.Rounds,
		"rounds of kills in TestFaultKillLoop; the SQS tests make half as many")
	flag.BoolVar(&Flags.Drills, "drills", false, "run every drill of the runbook, not only the three cheapest")
	flag.BoolVar(&Flags.Cooling, "cooling", false, "partitions go cold after a second; for TestFaultOutage and TestSteady")
	flag.BoolVar(&Flags.Heavy, "heavy", false,
		"use the nightly sizes: a higher load in drills and upgrades, and each gray failure in each layout")
	flag.BoolVar(&Flags.Keep, "keep", false, "keep data and logs of passed tests too")
	flag.StringVar(&Flags.Log, "log", Flags.Log, "log level of the hosts")
	flag.StringVar(&Flags.Release, "release", "", "the release's binary")
	flag.StringVar(&Flags.program, "tierq", "", "the binary to test; by default one is built")
	flag.StringVar(&Flags.other, "other", "", "the binary of another version with the same format level, for the "+
		"drill of upgrades; by default the same program is built under another version")
	_ = flag.Set("test.parallel", strconv.Itoa(parallel))
	flag.Parse()
	m.Run()
}

// NeedsProcesses puts the test into the integration tier.
func NeedsProcesses(t *testing.T) {
	t.Helper()
	testtier.Integration(t, "processes")
}

// Size returns light, or heavy under -heavy. The hosts' CPU time grows with their load, and it bounds how fast CI runs.
func Size(light, heavy int) int {
	if Flags.Heavy {
		return heavy
	}
	return light
}

// NewRand returns the test's own random numbers, and prints how to repeat them.
func NewRand(t *testing.T) *rand.Rand {
	t.Helper()
	t.Logf("seed %d (repeat with -seed=%d)", Flags.Seed, Flags.Seed)
	return rand.New(rand.NewPCG(Flags.Seed, 0x7469657271))
}
