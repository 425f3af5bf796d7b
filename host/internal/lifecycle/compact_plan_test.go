package lifecycle

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/storage"
)

func TestHostUnderTrafficIsNotQuiet(t *testing.T) {
	const growth = 1000 * 256 * 10 // 1,000 small messages a second
	for _, bound := range []storage.LogBound{storage.LeastLogBytes, storage.NewLogBound(0, 0), 1 << 60} {
		require.Less(t, quietBytes(bound), int64(growth), bound)
		require.GreaterOrEqual(t, quietBytes(bound), int64(64<<10), "the chores of an idle host add entries too")
	}
}

func TestPlanOfCuts(t *testing.T) {
	const bound, mib = storage.LogBound(1024 << 20), 1 << 20
	// An entry has 1 MiB, so a log's bytes at a depth are also its index there.
	log := func(shard uint64, nobody, away, running int64) shardLog {
		return shardLog{shard, [...]uint64{uint64(nobody), uint64(away), uint64(running)},
			[...]int64{nobody * mib, away * mib, running * mib}}
	}
	busy, quiet, low := limitsOf(bound, 0, false, false), limitsOf(bound, 0, true, false), limitsOf(bound, 0, false, true)
	for name, c := range map[string]struct {
		limits logLimits
		logs   []shardLog
		want   []plannedCompaction
	}{
		"below the limit":   {busy, []shardLog{log(2, 256, 256, 256)}, nil},
		"above the limit":   {busy, []shardLog{log(2, 512, 512, 512)}, []plannedCompaction{{2, 512, 448 * mib}}},
		"a replica is away": {busy, []shardLog{log(2, 0, 512, 512)}, nil},
		"away for too long": {busy, []shardLog{log(2, 0, 1024, 1024)}, []plannedCompaction{{2, 1024, 896 * mib}}},
		"one catches up":    {busy, []shardLog{log(2, 0, 0, 1024)}, nil},
		"too slowly":        {busy, []shardLog{log(2, 0, 0, 2048)}, []plannedCompaction{{2, 2048, 1792 * mib}}},
		"beside held logs": {limitsOf(bound, 512*mib, false, false), []shardLog{log(2, 0, 0, 1024)},
			[]plannedCompaction{{2, 1024, 896 * mib}}},
		"a small log is spared": {busy, []shardLog{log(2, 16, 16, 16), log(3, 496, 496, 496)},
			[]plannedCompaction{{3, 496, 434 * mib}}},
		"a waiting log costs the others no cuts": {busy, []shardLog{log(2, 0, 0, 700), log(3, 99, 99, 99)}, nil},

		"quiet":                    {quiet, []shardLog{log(2, 64, 64, 64)}, []plannedCompaction{{2, 64, 60 * mib}}},
		"quiet, a replica away":    {quiet, []shardLog{log(2, 0, 500, 500)}, nil},
		"low disk":                 {low, []shardLog{log(2, 16, 16, 16)}, []plannedCompaction{{2, 16, 14 * mib}}},
		"low disk, a replica away": {low, []shardLog{log(2, 0, 128, 128)}, []plannedCompaction{{2, 128, 112 * mib}}},
	} {
		require.Equal(t, c.want, c.limits.plan(c.logs), name)
	}

	many := make([]shardLog, 1000)
	for i := range many {
		many[i] = shardLog{shard: uint64(i), bytes: [...]int64{200 << 10, 200 << 10, 200 << 10}}
	}
	require.Empty(t, quiet.plan(many), "a quiet host takes no snapshots for small gains")
	many = append(many, many...)
	left := int64(len(many)) * 200 << 10
	for _, c := range busy.plan(many) {
		left -= c.bytes
	}
	require.Less(t, left, int64(bound)/8, "many small logs count together")
}
