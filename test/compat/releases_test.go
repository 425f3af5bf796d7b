package compat

import (
	"path/filepath"
	"slices"
	"testing"
)

// release is the first seven digits of a released commit.
type release string

// releases returns all releases, oldest first.
func releases(t *testing.T) (all []release) {
	for _, commit := range lines(t, "testdata/releases.txt") {
		all = append(all, release(commit[:7]))
	}
	return all
}

// since says whether r is that release or a later one.
func (r release) since(t *testing.T, first release) bool {
	all := releases(t)
	return slices.Index(all, r) >= slices.Index(all, first)
}

// path names a file of the release's records.
func (r release) path(name string) string { return filepath.Join("testdata", string(r), name) }

// eachRelease runs a test of the present program for each release from since on; "" stands for the first.
func eachRelease(t *testing.T, since release, test func(*testing.T, program)) {
	t.Parallel()
	for _, r := range releases(t) {
		if since == "" || r == since {
			since = ""
			t.Run(string(r), func(t *testing.T) { test(t, present(t, r)) })
		}
	}
	if since != "" {
		t.Fatalf("%s is no release", since)
	}
}
