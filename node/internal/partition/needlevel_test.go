package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func TestOptionsOfDispatchNeedNewHosts(t *testing.T) {
	f := &fakeFleet{older: 2}
	p, m := oldLevelPartition(t, f)
	fair := &queue.GroupConfig{Fair: true}
	require.NoError(t, p.mayStore(t.Context(), &queue.GroupConfig{}))
	err := p.mayStore(t.Context(), fair)
	require.True(t, code.Is(err, code.LimitReached))
	require.ErrorContains(t, err, "host 2 cannot apply: finish the upgrade")

	*f = fakeFleet{unheard: 2}
	faketime.Test(t, func(t *testing.T) {
		began := time.Now()
		require.True(t, code.Is(p.mayStore(t.Context(), fair), code.Unavailable))
		require.GreaterOrEqual(t, time.Since(began), reportWait)
	})

	*f = fakeFleet{}
	require.ErrorContains(t, p.mayStore(t.Context(), &queue.GroupConfig{KeyBatches: true}), "KeyBatches needs")
	require.Empty(t, m.Log)
	require.NoError(t, p.mayStore(t.Context(), fair))
	require.EqualValues(t, queue.LevelDispatch, m.Meta().FormatLevel)
}

func TestTheLastDayOfAMonthNeedsNewHosts(t *testing.T) {
	p, m := oldLevelPartition(t, &fakeFleet{older: 2, olderKnows: queue.LevelLimits})
	s, err := p.Schedule("s")
	require.NoError(t, err)
	_, err = s.store(t.Context(), queue.ScheduleSpec{Timing: queue.Timing{Cron: "0 0 L * *", Zone: "UTC"}}, true)
	require.ErrorContains(t, err, "expressions with L need format level 8, which host 2 cannot apply")
	require.Empty(t, m.Log)
}

// reportsAt is a fleet whose host 2 first reports at a time.
type reportsAt struct {
	*fakeFleet
	at time.Time
}

func (f reportsAt) Behind(uint64, uint32) (older, unheard uint64) {
	if time.Now().Before(f.at) {
		return 0, 2
	}
	return 0, 0
}

func TestFirstReportOfALiveHostIsAwaited(t *testing.T) {
	for _, c := range []struct {
		reports, waits time.Duration
		dead           bool
	}{
		{reports: time.Second, waits: time.Second},
		{reports: time.Hour, waits: reportWait},
		{reports: time.Second, dead: true},
	} {
		f := newFakeFleet()
		f.dead[2] = c.dead
		p, _ := oldLevelPartition(t, f)
		faketime.Test(t, func(t *testing.T) {
			began := time.Now()
			p.fleet = reportsAt{f, began.Add(c.reports)}
			p.awaitReports(t.Context())
			require.Equal(t, c.waits, time.Since(began))
		})
	}
}
