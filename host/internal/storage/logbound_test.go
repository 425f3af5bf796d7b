package storage

import (
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogBoundFollowsTheDisk(t *testing.T) {
	for _, c := range []struct{ configured, disk, bound, segment uint64 }{
		{0, 0, 2 << 30, 64 << 20},
		{0, 1 << 40, 2 << 30, 64 << 20},
		{0, 3 << 30, 384 << 20, 16 << 20},
		{0, 16 << 20, 4 << 20, 1 << 20},
		{64 << 20, 1 << 40, 64 << 20, 4 << 20},
		{1<<64 - 1, 0, 1 << 60, 64 << 20},
	} {
		b := NewLogBound(c.configured, c.disk)
		require.EqualValues(t, c.bound, b, "%+v", c)
		require.EqualValues(t, c.segment, b.segmentBytes(), "%+v", c)
	}
}

// The manual's formula for the size of a disk multiplies max_log_bytes by a factor. For each disk of the manual's
// table, the product must cover the log's files and the reserve.
func TestManualLeavesRoomForLogAndReserve(t *testing.T) {
	page, err := os.ReadFile("../../../docs/operate/resources.md")
	require.NoError(t, err)
	numbers := func(pattern string) (all []int64) {
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(page, -1) {
			n, err := strconv.ParseInt(string(match[1]), 10, 64)
			require.NoError(t, err)
			all = append(all, n)
		}
		require.NotEmpty(t, all, "the page lacks %s", pattern)
		return all
	}
	factor := numbers(`\+ (\d+) × max_log_bytes`)[0]
	for _, diskGiB := range numbers(`(?m)^\| (\d+) GiB[^|]* \| \d+ MiB \|`) {
		bound := NewLogBound(0, uint64(diskGiB)<<30)
		files := 2*int64(bound) + 4*bound.segmentBytes() // as much garbage as entries, and four empty segments
		require.GreaterOrEqual(t, factor*int64(bound), files+fullReserveBytes, "a disk of %d GiB", diskGiB)
	}
}

func TestRetainLimit(t *testing.T) {
	for _, c := range []struct{ configured, room, limit uint64 }{
		{0, 1 << 40, 16 << 30},
		{0, 8 << 30, 2 << 30},
		{0, 0, 0},
		{500 << 20, 1 << 40, 100 << 20},
		{500 << 20, 200 << 20, 50 << 20},
	} {
		limit := retainLimit(c.configured, c.room)
		require.EqualValues(t, c.limit, limit, "%+v", c)
		if b := LogBound(c.configured); b != 0 {
			require.Less(t, limit+b.HeldBytes(), int64(b), "retained entries and pinned logs fit together")
		}
	}
}
