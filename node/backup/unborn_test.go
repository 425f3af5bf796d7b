package backup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
)

func TestAnUnbornPartitionHasOnlyItsShard(t *testing.T) {
	for what, c := range map[string]struct {
		version int
		p       Partition
		ok      bool
	}{
		"sound":         {versionUnborn, Partition{Shard: 7, Unborn: true}, true},
		"older version": {versionLabels, Partition{Shard: 7, Unborn: true}, false},
		"no shard":      {versionUnborn, Partition{Unborn: true}, false},
		"a file":        {versionUnborn, Partition{Shard: 7, Unborn: true, File: "q.0.stream"}, false},
	} {
		m := labelledManifest()
		m.Version, m.Queues[0].Partitions[0] = c.version, c.p
		b, err := m.Encode()
		require.NoError(t, err)
		_, err = DecodeManifest(b)
		require.Equal(t, c.ok, err == nil, "%s: %v", what, err)
	}
}

func TestAManifestHoldsALargeFleet(t *testing.T) {
	testtier.Integration(t, "a large input")
	t.Parallel()
	m, dir := labelledManifest(), t.TempDir()
	model := m.Queues[0]
	m.Queues = nil
	for i := range 100_001 {
		q := model
		q.Name, q.Partitions = fmt.Sprint("q", i), slices.Clone(q.Partitions)
		for n := range q.Partitions {
			q.Partitions[n].File = fileOf(q.Name, n)
		}
		m.Queues = append(m.Queues, q)
	}
	require.NoError(t, m.write(dir))
	read, err := Open(dir)
	require.NoError(t, err)
	require.Len(t, read.Queues, len(m.Queues))
}
