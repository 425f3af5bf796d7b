package peer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/peer/peerv1"
)

func TestStandingsTravelWithReports(t *testing.T) {
	want := []StandingReport{
		{Shard: 2, Replica: 1, Quarantined: true, Heal: true, Index: 7, Reason: "outvoted", Stranded: true},
		{Shard: 3, Replica: 1, Disputed: true, Serving: 2, Index: 8},
	}
	changed := 0
	p := &Peers{others: map[uint64]*other{}, cfg: Config{
		Standings: func() []StandingReport { return want }, OnStandings: func() { changed++ },
	}}
	take := func(r *peerv1.ReportRequest) {
		_, err := p.takeReport(r, "", time.Now())
		require.NoError(t, err)
	}
	hidden := ShardReport{Shard: 2, Replica: 1, Applied: 9, Hidden: true}
	r := &peerv1.ReportRequest{HostId: 1, ProcessId: 1, Full: true, Shards: changes(nil, []ShardReport{hidden})}
	require.True(t, r.Shards[0].Gone, "an older version must take the replica for stopped")
	p.addStandings(r)
	take(r)
	take(r)
	got, _ := p.Reported(1, 2)
	require.Equal(t, hidden, got)
	require.Equal(t, want, p.Standings())
	require.Equal(t, 1, changed)
	require.False(t, p.IgnoresStandings(1))

	take(&peerv1.ReportRequest{HostId: 1, ProcessId: 2, Full: true})
	require.Empty(t, p.Standings())
	require.True(t, p.IgnoresStandings(1))
}
