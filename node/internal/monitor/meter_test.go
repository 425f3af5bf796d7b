package monitor

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/history"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestRates(t *testing.T) {
	s, m := newScene(1), &meter{}
	counters := func(host, applied, published, acked, retries uint64) {
		stored := s.at(host, 0).Stored
		stored.Applied, stored.Published = applied, published
		stored.Groups[0].Acked, stored.Groups[0].RetriesTotal = acked, retries
	}
	expect := func(second time.Duration, want, why string) {
		t.Helper()
		_, q := s.survey(m, second*time.Second)
		l := q.stats.Load
		require.Equal(t, want, fmt.Sprint(optional(l.InPerSecond), " ", optional(l.OutPerSecond), " ",
			optional(l.AgainPerSecond)), why)
	}
	counters(1, 100, 5000, 4000, 300)
	expect(0, "? ? ?", "one reading")
	counters(1, 110, 5100, 4050, 310)
	expect(10, "10 5 1", "two readings")
	counters(1, 120, 5200, 0, 310)
	expect(20, "10 0 0", "a reset clears the acks")
	s.group(1).Id = 2
	counters(1, 130, 5200, 30, 0)
	expect(30, "0 3 0", "the group is made again")

	s.queue.Partitions[0].LeaderHost, s.at(1, 0).Lead, s.group(2).Id = 2, nil, 2
	expect(35, "? ? ?", "no leader has reported")
	s.at(2, 0).Lead = &surveyv1.Lead{Term: 6, DataCopies: 2}
	counters(2, 105, 5050, 0, 0)
	expect(36, "0 3 0", "the new leader still applies")
	counters(2, 140, 5300, 30, 0)
	expect(40, "10 0 0", "the new leader has caught up")

	counters(2, 900, 90_000, 80_000, 0)
	expect(400, "? ? ?", "the host was out for a while")
	counters(2, 901, 90_020, 80_000, 0)
	expect(402, "10 0 0", "a page asks more often than the sampler")
	for second := time.Duration(403); second < 420; second++ {
		s.survey(m, second*time.Second)
	}
	expect(420, "0 0 0", "the burst has left the window")
	require.LessOrEqual(t, len(m.shards[10].earlier), 11)

	m.keepOnly(nil, epoch)
	require.Empty(t, m.shards, "the queue was deleted")
}

func TestSamples(t *testing.T) {
	queue := func(id, tenantID uint64, tenant string, load *tierqv1.QueueLoad) *queueFigures {
		return &queueFigures{
			tenant: tenant, tenantID: tenantID, queue: &tierqv1.Queue{Id: id}, stats: &tierqv1.QueueStats{Load: load},
		}
	}
	busy := func(waiting uint64) *tierqv1.QueueLoad {
		return &tierqv1.QueueLoad{
			Waiting: waiting, OldestAgeMs: new(waiting * 1000), InPerSecond: new(2.0), OutPerSecond: new(1.0),
			AgainPerSecond: new(0.0),
		}
	}
	young := queue(3, 5, "acme", &tierqv1.QueueLoad{Waiting: 1, OldestAgeMs: new(uint64(0))})
	young.young = true
	got := samples(catalog.NewState().Seal(), []*queueFigures{
		queue(1, 5, "acme", busy(3)), queue(2, 5, "acme", busy(4)), young,
		queue(4, 6, "lost", nil), queue(5, 0, "unrecorded", busy(9)),
	})
	require.Equal(t, history.Sample{InPerSecond: 4, OutPerSecond: 2, Waiting: 8, OldestAgeSeconds: 4},
		got[tenantKey("acme", 5)])
	require.EqualValues(t, history.Unknown, got[history.Key{Kind: history.Queue, ID: 3}].InPerSecond)
	require.Equal(t, history.UnknownSample(), got[tenantKey("lost", 6)])
	require.Equal(t, history.UnknownSample(), got[history.Key{Kind: history.Fleet}])
	require.Equal(t, history.Sample{}, got[tenantKey(catalog.DefaultTenant, 0)], "another owner has the id 0 too")
}
