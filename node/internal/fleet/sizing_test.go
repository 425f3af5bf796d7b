package fleet

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

// TestMemorySizing holds the manual's table of memory to the default bounds of a host.
func TestMemorySizing(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/resources.md")
	require.NoError(t, err)
	defaults := Bounds{}.withDefaults()
	for item, limit := range map[string]int{
		"running replica":              catalog.MaxReplicasPerHost,
		`\[cold\]\S+ replica`:          catalog.MaxColdReplicasPerHost,
		"group in a running partition": int(defaults.MaxGroups),
		"leased message":               int(defaults.MaxLeases),
		"open stream":                  int(defaults.MaxStreams),
	} {
		row := regexp.MustCompile(`\| ` + item + ` \| [\d.]+ KiB \| ([\d,]+)`).FindSubmatch(page)
		require.NotNil(t, row, "the page lacks a row for %s", item)
		require.Equal(t, strconv.Itoa(limit), strings.ReplaceAll(string(row[1]), ",", ""), item)
	}
}
