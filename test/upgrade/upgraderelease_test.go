//go:build linux && upgrade

package upgrade

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/test/internal/rig"
)

// release is what the tests of upgrades know of the program that -release names.
type release struct {
	level   int // the highest format level of its shards
	catalog int // the highest level of its catalog
	// first marks the first release. It neither compares, fetches nor sleeps.
	first bool
}

var releases = map[string]release{
	"a5e6d50": {level: 4, catalog: 1, first: true},
	"6165a98": {level: 6, catalog: 4},
	"e2d3365": {level: 7, catalog: 5},
	"21f3e6c": {level: 8, catalog: 6},
}

// presentLevel is the format level of this commit.
var presentLevel = int(queue.MaxFormatLevel())

// presentCatalog is the catalog's level in this commit.
const presentCatalog = catalog.LevelMessageMoves

func theRelease(t *testing.T) release {
	require.NotEmpty(t, rig.Flags.Release, "run `make compat-upgrade`")
	out, err := exec.Command(rig.Flags.Release, "--version").Output()
	require.NoError(t, err)
	version := strings.TrimPrefix(strings.TrimSpace(string(out)), "tierq version ")
	require.Contains(t, releases, version)
	return releases[version]
}

// onlyFromTheFirstRelease skips a test of what later releases have themselves.
func onlyFromTheFirstRelease(t *testing.T) {
	if !theRelease(t).first {
		t.Skip("is about the first release: run `make compat`")
	}
}

// onlyBelow skips a test of what came with a format level, if the release has that level.
func onlyBelow(t *testing.T, level int) {
	if theRelease(t).level >= level {
		t.Skip("is about earlier releases: run `make compat`")
	}
}
