// Package testtier divides the tests into two tiers. Plain go test runs the quick tier, and the build tag "integration"
// adds the other.
package testtier

import "testing"

// Integration skips a test in the quick tier and under -short. needs names what keeps the test out, such as "the real
// clock". A package that has only such tests may give its files the build tag instead, which saves the linking.
func Integration(t testing.TB, needs string) {
	t.Helper()
	if Quick() {
		t.Skipf("needs %s: run with -tags integration, and without -short", needs)
	}
}

// Quick reports whether a test that both tiers run should take its smaller size.
func Quick() bool { return !integration || testing.Short() }
