package node

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestMonitorOfColdQueues(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)
	run("figures", withWitness, coldQueuesHaveFigures)
	run("lost hosts", withWitness, coldQueuesShowLostHosts)
	run("failures and schedules", withWitness, coldQueuesShowFailuresAndSchedules)
	run("pages", withWitness, coldQueuesComeInPages)
	run("SQS", withWitness, coldQueuesHaveSQSCounts)
	run("series", withWitness, coldSeriesAreBounded)
	run("progress", layoutOf{full: 2, witnesses: 1, config: func(c *Config) { c.Cold.MaxRunning = 8 }}, coldReturnShows)
	run("far replicas", layoutOf{full: 4}, coldQueuesAreReadAtOtherHosts)
}

// createUnborn makes more queues than a finding has examples.
func (f *faultFleet) createUnborn() (names []string) {
	for i := range 14 {
		names = append(names, fmt.Sprintf("idle-%02d", i))
		f.createQueue(names[i], queue.QueueOptions{})
	}
	return names
}

// gauge returns a series that has one label at most; -1 if it is absent.
func (f *faultFleet) gauge(n *Node, name, label string) float64 {
	families, err := n.gatherer().Gather()
	require.NoError(f, err)
	for _, family := range families {
		for _, m := range family.Metric {
			if family.GetName() == name && (len(m.Label) == 0 || m.Label[0].GetValue() == label) {
				return m.GetGauge().GetValue()
			}
		}
	}
	return -1
}

func coldQueuesHaveFigures(f *faultFleet) {
	v := f.viewer(f.nodes[0])
	f.createUnborn()
	v.create(&tierqv1.CreateQueueRequest{Name: "wide", Partitions: 2}, "g")
	v.send("wide", 0, 3)
	v.send("wide", 1, 2)
	v.reject("wide", "bad", v.take("wide", 1, "worker", 1))
	got := make(chan string, 1)
	go func() { got <- f.take("q") }()
	f.waitsCold()

	f.withoutWake(func() {
		byBacklog := &tierqv1.ListQueueStatsRequest{Sort: "waiting", Descending: true, Limit: 2}
		shows(v, v.ListQueueStats, byBacklog, func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) {
			require.Equal(t, []uint32{16, 1, 1, 0, 0, 0, 0, 1, 0}, l.ViewCounts)
			wide := l.Queues[0]
			require.Equal(t, "wide", wide.Name)
			require.True(t, wide.Cold)
			require.Equal(t, stateHealthy, wide.State)
			require.Equal(t, [3]uint64{4, 1, 2}, [3]uint64{wide.Load.GetWaiting(), l.Dead, uint64(wide.DataCopies)})
			require.Positive(t, wide.Load.GetOldestAgeMs())
			require.NotNil(t, l.Queues[1].Load, "an unborn queue is empty")
		})
		f.nodes[0].monitor.Sample(time.Now()) // Its survey counts no consumer of a cold queue, so no list may use it.
		awaited := &tierqv1.ListQueueStatsRequest{Sort: "consumers", Descending: true}
		shows(v, v.ListQueueStats, awaited, func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) {
			require.Equal(t, "q", l.Queues[0].Name)
			require.EqualValues(t, 1, l.Queues[0].Load.GetConsumers())
		})
		v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
			require.Equal(t, [3]uint32{16, 16, 0}, [3]uint32{o.Queues.Total, o.Queues.Cold, o.Queues.Unknown})
			require.Empty(t, slices.DeleteFunc(o.Findings, func(g *tierqv1.FindingGroup) bool {
				return g.Examples[0].Queue == ""
			}))
		})
		require.EqualValues(f, 4, v.showsState("wide", stateHealthy).Stats.Load.Waiting)
		require.Empty(f, v.showsState("idle-00", stateHealthy).Findings)
		dead := &tierqv1.ListDeadReasonsRequest{Queue: "wide", Group: "g"}
		require.Equal(f, "bad=1 of 1, incomplete false", v.reasons(dead))

		require.EqualValues(f, 4, f.gauge(f.nodes[0], "tierq_tenant_backlog", testTenant))
		require.EqualValues(f, 1, f.gauge(f.nodes[0], "tierq_tenant_dead", testTenant))
		require.EqualValues(f, f.nodes[0].raft.Catalog().ShardCount()-1, f.gauge(f.nodes[0], "tierq_host_replicas", "cold"))
		shows(v, v.GetHistory, &tierqv1.GetHistoryRequest{}, func(t *assert.CollectT, h *tierqv1.GetHistoryResponse) {
			f.nodes[0].monitor.Sample(time.Now())
			require.NotEmpty(t, h.Waiting)
			require.EqualValues(t, 4, h.Waiting[len(h.Waiting)-1])
		})
	})

	f.send("q", 1, queue.Message{})
	require.Equal(f, "message 1", <-got)
	v.send("idle-03", 0, 7)
	require.NoError(f, v.c.DeleteQueue(f.ctx, "wide"))
	f.cools()
	f.eventually("the totals follow", func() bool { return f.gauge(f.nodes[0], "tierq_tenant_backlog", testTenant) == 7 })
}

func coldQueuesShowFailuresAndSchedules(f *faultFleet) {
	v := f.viewer(f.nodes[0])
	f.createUnborn()
	v.create(&tierqv1.CreateQueueRequest{Name: "mail"})
	_, err := v.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
		Queue: "mail", Name: "g", Config: &tierqv1.GroupConfig{DeadLetterQueue: "idle-01"},
	})
	require.NoError(f, err)
	v.send("mail", 0, 1)
	v.reject("mail", "bad", v.take("mail", 0, "worker", 1))
	_, err = v.c.PutSchedule(f.ctx, &tierqv1.PutScheduleRequest{
		Queue: "idle-02", Name: "leap", Spec: &tierqv1.ScheduleSpec{Cron: "0 0 29 feb *"},
	})
	require.NoError(f, err)
	moved := &tierqv1.ListQueueStatsRequest{Search: "idle-01"}
	linked := func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) {
		require.Equal(t, []string{"mail"}, l.Queues[0].DeadLetterSources)
	}
	shows(v, v.ListQueueStats, moved, linked)
	f.cools()

	f.withoutWake(func() {
		only := func(view tierqv1.QueueView, check func(*assert.CollectT, *tierqv1.QueueStats)) {
			r := &tierqv1.ListQueueStatsRequest{View: view}
			shows(v, v.ListQueueStats, r, func(t *assert.CollectT, l *tierqv1.ListQueueStatsResponse) {
				require.Len(t, l.Queues, 1)
				require.True(t, l.Queues[0].Cold)
				require.Zero(t, l.WithoutLoad)
				check(t, l.Queues[0])
			})
		}
		only(tierqv1.QueueView_QUEUE_VIEW_FAILING, func(t *assert.CollectT, q *tierqv1.QueueStats) {
			require.Equal(t, []string{"idle-01"}, q.DeadLetterQueues)
		})
		only(tierqv1.QueueView_QUEUE_VIEW_SCHEDULED, func(t *assert.CollectT, q *tierqv1.QueueStats) {
			require.Equal(t, "idle-02", q.Name)
			require.EqualValues(t, 1, q.Load.GetSchedules())
		})
		shows(v, v.ListQueueStats, moved, linked)
	})
}

func coldQueuesShowLostHosts(f *faultFleet) {
	v := f.viewer(f.nodes[0])
	f.createUnborn()
	f.send("q", 1, queue.Message{})
	f.cools()
	before := f.nodes[0].raft.Cold().Stats().Woken
	f.stop(1)
	shows(v, v.Overview, &tierqv1.OverviewRequest{OnlyCold: true}, func(t *assert.CollectT, o *tierqv1.OverviewResponse) {
		q := o.Queues
		require.Equal(t, [4]uint32{15, 15, 15, 0}, [4]uint32{q.Total, q.OneDisk, q.AtRisk, q.Stopped})
		at := slices.IndexFunc(o.Findings, func(g *tierqv1.FindingGroup) bool { return g.Check == "copies" })
		require.GreaterOrEqual(t, at, 0, "%v", checksOf(o.Findings))
		require.EqualValues(t, 15, o.Findings[at].Count)
		require.Len(t, o.Findings[at].Examples, 10)
	})
	require.Len(f, v.names(&tierqv1.ListQueueStatsRequest{View: tierqv1.QueueView_QUEUE_VIEW_ONE_DISK}), 15)
	f.stop(2)
	v.showsOverview(func(t *assert.CollectT, o *tierqv1.OverviewResponse) { require.EqualValues(t, 15, o.Queues.Stopped) })
	require.EqualValues(f, 1, v.showsState("q", stateStopped).Stats.Load.Waiting)
	require.Equal(f, before, f.nodes[0].raft.Cold().Stats().Woken)
}

func coldQueuesComeInPages(f *faultFleet) {
	n, v := f.nodes[0], f.viewer(f.nodes[0])
	idle := f.createUnborn()
	names := func(r *tierqv1.ListQueuesRequest) (names []string) {
		for q, err := range v.c.Queues(f.ctx, r) {
			require.NoError(f, err)
			names = append(names, q.Name)
		}
		return names
	}
	f.withoutWake(func() {
		require.Equal(f, append(slices.Clone(idle), "q"), names(&tierqv1.ListQueuesRequest{Limit: 4}))
		require.Equal(f, idle[11:], names(&tierqv1.ListQueuesRequest{Prefix: "idle-1", After: "idle-10", Limit: 1}))
		require.Empty(f, names(&tierqv1.ListQueuesRequest{SkipCold: true}))
		page, more, err := n.ListQueuePage(f.ctx, api.QueuePage{Prefix: "idle-", Limit: 14})
		require.NoError(f, err)
		require.False(f, more)
		require.True(f, page[0].Partitions[0].Cold)
		for _, err := range v.c.Queues(f.ctx, &tierqv1.ListQueuesRequest{Limit: api.MaxQueuePage + 1}) {
			require.ErrorContains(f, err, "limit: 1001, use 1 to 1000")
		}

		stats, err := n.statsPage(f.ctx, testTenant+"/idle-12", 2)
		require.NoError(f, err)
		require.Len(f, stats, 2)
		last := stats.([]QueueStats)[1].Partitions[0]
		require.True(f, last.Here && last.Cold)
		require.Equal(f, "g", last.Groups[0].Name)
	})
	f.send("q", 1, queue.Message{})
	f.eventually("a lease keeps the queue running", func() bool {
		got, _ := v.c.Receive(f.ctx, "q", "g", client.ReceiveOptions{Max: 1})
		return len(got) == 1
	})
	require.Equal(f, []string{"q"}, names(&tierqv1.ListQueuesRequest{SkipCold: true}))
}

func coldQueuesHaveSQSCounts(f *faultFleet) {
	calls := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}}
	sqs := func(query string) string {
		form, err := url.ParseQuery(query)
		require.NoError(f, err)
		var status int
		var body []byte
		f.eventually("the fleet is available for "+query, func() bool {
			resp, err := calls.PostForm("http://"+f.nodes[0].APIAddr().String(), form)
			require.NoError(f, err)
			defer resp.Body.Close()
			body, err = io.ReadAll(resp.Body)
			require.NoError(f, err)
			status = resp.StatusCode
			return status != http.StatusServiceUnavailable && !strings.Contains(string(body), "RequestThrottled")
		})
		require.Equal(f, http.StatusOK, status, "%s", body)
		return string(body)
	}
	sqs("Action=CreateQueue&QueueName=sqs-a")
	sqs("Action=CreateQueue&QueueName=sqs-b")
	sqs("Action=SendMessage&QueueUrl=sqs-a&MessageBody=now")
	sqs("Action=SendMessage&QueueUrl=sqs-a&MessageBody=later&DelaySeconds=900")
	f.withoutWake(func() {
		const all = "Action=GetQueueAttributes&AttributeName.1=All&QueueUrl="
		used := sqs(all + "sqs-a")
		require.Contains(f, used, "ApproximateNumberOfMessages</Name><Value>1<")
		require.Contains(f, used, "ApproximateNumberOfMessagesDelayed</Name><Value>1<")
		require.Contains(f, sqs(all+"sqs-b"), "ApproximateNumberOfMessages</Name><Value>0<")
		require.Regexp(f, "/sqs-a</QueueUrl><NextToken>c3FzLWI<", sqs("Action=ListQueues&QueueNamePrefix=sqs&MaxResults=1"))
		require.NotContains(f, sqs("Action=ListQueues&QueueNamePrefix=sqs&NextToken=c3FzLWI"), "sqs-a")
		sqs("Action=ListDeadLetterSourceQueues&QueueUrl=sqs-b")
	})
}

func coldQueuesAreReadAtOtherHosts(f *faultFleet) {
	f.send("q", 1, queue.Message{})
	f.withoutWake(func() {
		for _, n := range f.full() { // One of the four has no replica.
			f.eventually("the backlog shows", func() bool { return f.gauge(n, "tierq_tenant_backlog", testTenant) == 1 })
			require.True(f, f.viewer(n).showsState("q", stateHealthy).Stats.Cold)
		}
	})
}

func coldSeriesAreBounded(f *faultFleet) {
	n := f.nodes[0]
	withSeries := func() (queues []string) {
		families, err := n.gatherer().Gather()
		require.NoError(f, err)
		for _, family := range families {
			for _, m := range family.Metric {
				if family.GetName() == "tierq_partition_messages" {
					queues = append(queues, m.Label[1].GetValue())
				}
			}
		}
		return queues
	}
	f.cools()
	require.NotEmpty(f, withSeries(), "a small host keeps the series of its cold partitions")
	for i := 0; n.member.View().Load()[n.id] <= maxSeriesReplicas; i++ {
		f.createQueue(fmt.Sprint("wide", i), queue.QueueOptions{Partitions: 64})
	}
	require.Empty(f, withSeries())
	f.send("q", 1, queue.Message{})
	require.Equal(f, "message 1", f.awaitMessage(time.Minute)) // The lease keeps the partition running.
	require.Equal(f, []string{testTenant + "/q"}, withSeries())
}

// coldReturnShows lets a host return that cannot catch up yet, and has room for four replicas.
func coldReturnShows(f *faultFleet) {
	const queues = 10
	for i := range queues {
		f.createQueue(fmt.Sprint("missed", i), queue.QueueOptions{})
		f.createGroup(fmt.Sprint("missed", i))
	}
	f.cools()
	f.stop(1)
	for i := range queues {
		f.send(fmt.Sprint("missed", i), 1, queue.Message{})
	}
	f.cools()
	f.deaf(2, faultnet.Rule{Cut: true, Only: faultnet.Entries})
	f.start(1)
	f.eventually("host 1 tells of the replicas that host 2 has yet to catch up", func() bool {
		return f.nodes[0].Fleet().Hosts[1].ColdBehind >= queues-4
	})
	require.Error(f, f.nodes[1].arrived())

	f.net.Heal()
	f.eventually("host 2 has caught up", func() bool {
		seen := f.nodes[0].Fleet().Hosts[1]
		return seen.ColdBehind == 0 && !seen.ColdComparing && f.nodes[1].arrived() == nil
	})
	f.cools()
	for i := range queues {
		require.EqualValues(f, 1, f.describeAt(f.nodes[1], fmt.Sprint("missed", i)).Messages)
	}
}
