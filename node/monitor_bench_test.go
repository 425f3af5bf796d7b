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
// CPU figures are the sums over the hosts and the caller, with their idle work. Run it with -benchtime 10x.
func BenchmarkSurvey(b *testing.B) {
	const queues, pages = 1000, 50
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

	var surveyWall, surveyCPU, pollCPU time.Duration
	for i := uint32(1); b.Loop(); i++ {
		// A change of the catalog ends the reuse of all reports. The pause lets it reach all hosts.
		require.NoError(b, v.c.PutTenant(b.Context(), &tierqv1.Tenant{Name: "t", MaxQueues: i}))
		<-time.After(500 * time.Millisecond)
		began, used := time.Now(), processCPU()
		require.EqualValues(b, queues, answer(v, v.Overview, &tierqv1.OverviewRequest{}).Queues.Total)
		surveyWall, surveyCPU = surveyWall+time.Since(began), surveyCPU+processCPU()-used

		used = processCPU()
		for range pages {
			answer(v, v.Overview, &tierqv1.OverviewRequest{})
			answer(v, v.ListQueueStats, &tierqv1.ListQueueStatsRequest{})
			answer(v, v.GetHistory, &tierqv1.GetHistoryRequest{})
		}
		pollCPU += (processCPU() - used) / pages
	}
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 / float64(b.N) }
	b.ReportMetric(ms(surveyWall), "ms/survey")
	b.ReportMetric(ms(surveyCPU), "cpu-ms/survey")
	b.ReportMetric(ms(pollCPU), "cpu-ms/further-page")
	b.ReportMetric(float64(surveyCPU)/float64(pollCPU), "survey/further-page")
}
