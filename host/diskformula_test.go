package host

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/storage"
)

// TestDiskFormula holds the manual's formula and table, the defaults of a host, and the chart's volume together.
func TestDiskFormula(t *testing.T) {
	find := func(path, pattern string) (rows [][]float64) {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			var row []float64
			for _, number := range match[1:] {
				n, err := strconv.ParseFloat(number, 64)
				require.NoError(t, err)
				row = append(row, n)
			}
			rows = append(rows, row)
		}
		require.NotEmpty(t, rows, "%s lacks %s", path, pattern)
		return rows
	}
	const page, chart, gib = "../docs/operate/resources.md", "../docs/deploy/helm/tierq/values.yaml", 1 << 30
	factors := find(page, `disk = (\d+) × backlog \+ (\d+) × max_log_bytes \+ low_space_bytes`)[0]
	var defaults Config
	defaults.EnsureDefaults()
	backlogOf := func(diskGiB float64) string {
		bound := storage.NewLogBound(0, uint64(diskGiB*gib))
		rest := diskGiB*gib - factors[1]*float64(bound) - float64(defaults.LowSpaceBytes)
		return fmt.Sprintf("%.1f", rest/factors[0]/gib)
	}
	for _, row := range find(page, `(?m)^\| (\d+) GiB[^|]* \| (\d+) MiB \| ([\d.]+) GiB \|`) {
		require.EqualValues(t, storage.NewLogBound(0, uint64(row[0]*gib))>>20, row[1], "a disk of %v GiB", row[0])
		require.Equal(t, backlogOf(row[0]), fmt.Sprintf("%.1f", row[2]), "a disk of %v GiB", row[0])
	}
	volume := find(chart, `a backlog of ([\d.]+) GiB.*\n\s*storage: \{size: (\d+)Gi`)[0]
	require.Equal(t, backlogOf(volume[1]), fmt.Sprintf("%.1f", volume[0]))
	require.Equal(t, volume[1], find(page, `\| (\d+) GiB, the chart's volume`)[0][0])
}
