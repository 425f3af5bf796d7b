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

// TestMemorySizing holds the manual's advice on memory to the default bounds of a host.
func TestMemorySizing(t *testing.T) {
	raw, err := os.ReadFile("../../../docs/operate/resources.md")
	require.NoError(t, err)
	page := strings.Join(strings.Fields(string(raw)), " ")
	numbers := func(pattern string) (out []float64) {
		match := regexp.MustCompile(pattern).FindStringSubmatch(page)
		require.NotNil(t, match, "the page lacks %s", pattern)
		for _, text := range match[1:] {
			n, err := strconv.ParseFloat(strings.ReplaceAll(text, ",", ""), 64)
			require.NoError(t, err)
			out = append(out, n)
		}
		return out
	}

	defaults := Bounds{}.withDefaults()
	small := numbers(`below ([\d,]+) replicas, and set these limits, which fit in (\d+) GiB: ` + "```yaml " +
		`bounds: \{max_groups: (\d+), max_leases: (\d+), max_streams: (\d+)\}`)
	var defaultMiB, smallMiB float64
	for _, item := range []struct {
		row, unit              string
		byDefault, inSmallHost float64
	}{
		{"the host itself", "MiB", 1, 1},
		{"16 MB messages", "MiB", 1, 1},
		{"running replica", "KiB", catalog.MaxReplicasPerHost, catalog.MaxReplicasPerHost},
		{`\[cold\]`, "KiB", catalog.MaxColdReplicasPerHost, small[0]},
		{"bounds.max_groups", "KiB", float64(defaults.MaxGroups), small[2]},
		{"bounds.max_leases", "KiB", float64(defaults.MaxLeases), small[3]},
		{"bounds.max_streams", "KiB", float64(defaults.MaxStreams), small[4]},
	} {
		row := numbers(item.row + `[^|]*\| ([\d,.]+) ` + item.unit + ` \| ([\d,]+) \| ([\d,]+) MiB \|`)
		eachMiB := row[0]
		if item.unit == "KiB" {
			eachMiB /= 1024
		}
		require.Equal(t, item.byDefault, row[1], "the default limit in the row of %s", item.row)
		require.InDelta(t, eachMiB*item.byDefault, row[2], 1, "the total in the row of %s", item.row)
		defaultMiB += eachMiB * item.byDefault
		smallMiB += eachMiB * item.inSmallHost
	}
	require.LessOrEqual(t, defaultMiB, numbers(`give the host (\d+) GiB`)[0]*1024)
	require.LessOrEqual(t, smallMiB, small[1]*1024)
}
