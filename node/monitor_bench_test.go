//go:build unix

package node

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func processCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // It cannot fail for the own process.
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSurvey prints what 1,000 queues with a group and a backlog cost a fleet of three hosts in one process. The
// CPU figures are the sums over the hosts and the caller. Run it with -benchtime 1x.
func BenchmarkSurvey(b *testing.B) {
	const queues, window = 1000, 10 * time.Second
	d := &Dev{}
	hosts, err := devHosts(DevConfig{Dir: b.TempDir(), API: freeport.For(b)})
	require.NoError(b, err)
	for _, h := range hosts {
		cfg := Config{Host: h.ID, Data: b.TempDir(), Hosts: hosts, Admin: "off", Profile: ProfileManyShards}
		n, err := Open(cfg, Listeners{}, zap.NewNop())
		require.NoError(b, err)
		d.Nodes = append(d.Nodes, n)
	}
	b.Cleanup(func() { require.NoError(b, d.Close()) })
	for _, n := range d.Nodes {
		require.NoError(b, n.AwaitReady(b.Context()))
	}
	n := d.Nodes[0]
	v := newViewer(b, b.Context(), n, "", "")
	var creators sync.WaitGroup
	for first := range 8 {
		creators.Go(func() {
			for i := first; i < queues; i += 8 {
				v.create(&tierqv1.CreateQueueRequest{Name: fmt.Sprint("q", i)}, "g")
				v.send(fmt.Sprint("q", i), 0, 3)
			}
		})
	}
	creators.Wait()
	require.EventuallyWithT(b, func(t *assert.CollectT) {
		require.GreaterOrEqual(t, n.raft.Sleeping(), queues*9/10) // Comparisons keep a few replicas awake.
	}, 2*time.Minute, time.Second)

	// share returns the percent of a core that the process uses while each page polls as the console does.
	share := func(pages int) float64 {
		began, used, seconds := time.Now(), processCPU(), time.NewTicker(time.Second)
		defer seconds.Stop()
		for second := 0; time.Since(began) < window; second++ {
			for range pages {
				answer(v, v.Overview, &tierqv1.OverviewRequest{})
				if second%2 == 0 {
					answer(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{})
					answer(v, v.GetHistory, &tierqv1.GetHistoryRequest{})
				}
			}
			<-seconds.C
		}
		return 100 * float64(processCPU()-used) / float64(time.Since(began))
	}
	for b.Loop() {
		idle := share(0)
		b.ReportMetric(idle, "idle-%core")
		b.ReportMetric(share(1)-idle, "1-page-%core")
		b.ReportMetric(share(10)-idle, "10-pages-%core")
		const surveys = 10
		var wall, cpu time.Duration
		for i := range surveys { // A change of the catalog ends the reuse of all reports.
			require.NoError(b, v.c.PutTenant(b.Context(), &tierqv1.Tenant{Name: "t", MaxQueues: uint32(i + 1)}))
			<-time.After(500 * time.Millisecond)
			began, used := time.Now(), processCPU()
			require.EqualValues(b, queues, answer(v, v.Overview, &tierqv1.OverviewRequest{}).Queues.Total)
			wall, cpu = wall+time.Since(began), cpu+processCPU()-used
		}
		b.ReportMetric(wall.Seconds()*1000/surveys, "ms/survey")
		b.ReportMetric(cpu.Seconds()*1000/surveys, "cpu-ms/survey")
	}
}
