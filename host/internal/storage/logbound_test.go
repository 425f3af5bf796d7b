package storage

import (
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
		require.EqualValues(t, c.segment, b.SegmentBytes(), "%+v", c)
	}
}
