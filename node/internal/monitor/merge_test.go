package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/partition"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// scene is what host 1 has when it merges a queue. Each partition has full replicas on hosts 1 and 2, and a witness on
// host 3. Host 1 leads, and host 2 is the home of group g, which has 10 unfinished messages, 4 of them in flight.
type scene struct {
	queue   *tierqv1.Queue
	silent  map[uint64]bool
	health  map[uint64]string
	reports map[uint64]*surveyv1.Report
}

func newScene(partitions int) *scene {
	s := &scene{
		queue:   &tierqv1.Queue{Name: "q", Id: 7, Replicas: 2, Options: &tierqv1.QueueOptions{}},
		silent:  map[uint64]bool{},
		reports: map[uint64]*surveyv1.Report{1: {}, 2: {}, 3: {}},
	}
	for p := range uint32(partitions) {
		shard := 10 + uint64(p)
		s.queue.Partitions = append(s.queue.Partitions, &tierqv1.Partition{
			Number: p, Shard: shard, LeaderHost: 1, LeaderEpoch: 5, Replicas: []*tierqv1.Replica{
				{ReplicaId: 1, Host: 1, Role: "full"}, {ReplicaId: 2, Host: 2, Role: "full"},
				{ReplicaId: 3, Host: 3, Role: "witness"},
			},
		})
		for host := range uint64(2) {
			g := &tierqv1.Group{
				Name: "g", Id: 1, Partition: p, HomeHost: 2, Unfinished: 10, Config: &tierqv1.GroupConfig{},
			}
			s.reports[host+1].Replicas = append(s.reports[host+1].Replicas, &surveyv1.Replica{
				Shard: shard, Stored: &surveyv1.Stored{Applied: 100, Messages: 10, Groups: []*tierqv1.Group{g}},
				Live: []*surveyv1.Live{{OldestAgeMs: new(uint64(1000))}},
			})
		}
		s.at(1, p).Lead = &surveyv1.Lead{Term: 5, DataCopies: 2}
		s.at(2, p).Live[0].InFlight, s.at(2, p).Live[0].Consumers = 4, []uint64{hashOf("g/ann")}
	}
	return s
}

func (s *scene) at(host uint64, partition uint32) *surveyv1.Replica {
	return s.reports[host].Replicas[partition]
}

func (s *scene) group(host uint64) *tierqv1.Group { return s.at(host, 0).Stored.Groups[0] }

// survey merges the scene as it is some time after the epoch.
func (s *scene) survey(m *meter, after time.Duration) (*survey, *queueFigures) {
	out := &survey{at: epoch.Add(after), status: &tierqv1.FleetStatusResponse{Host: 1, CatalogLeaderHost: 1}}
	reports := map[uint64]report{}
	for id := uint64(1); id <= 3; id++ {
		out.status.Hosts = append(out.status.Hosts, &tierqv1.Host{Id: id, Alive: !s.silent[id], Health: s.health[id]})
		reports[id] = newReport(s.reports[id], out.at)
	}
	out.testimony = newTestimony(out.status.Hosts, reports)
	q := out.merge(proto.CloneOf(s.queue), func(shard uint64, _ bool) *tierqv1.CheckStatusResponse {
		return &tierqv1.CheckStatusResponse{Shard: shard, Replicas: []*tierqv1.ReplicaStanding{
			{ReplicaId: 1, Host: 1, Standing: "ok"}, {ReplicaId: 2, Host: 2, Standing: "ok"},
		}}
	})
	q.tenant = "default"
	m.observe(q, out.at)
	q.sum()
	out.queues = []*queueFigures{q}
	return out, q
}

func optional[N any](n *N) string {
	if n == nil {
		return "?"
	}
	return fmt.Sprint(*n)
}

// summary is state, copies, waiting/in flight/consumers/oldest, concerns, and the checks that have findings.
func summary(s *survey, q *queueFigures) string {
	load := "?"
	if l := q.stats.Load; l != nil {
		load = fmt.Sprintf("%d/%s/%s/%s",
			l.Waiting, optional(l.InFlight), optional(l.Consumers), optional(l.OldestAgeMs))
	}
	var checks []string
	for _, g := range ofQueues(s.examineOne(q, nil).Groups()) {
		if g.Check != "next-loss" {
			checks = append(checks, g.Check)
		}
	}
	slices.Sort(checks)
	state := strings.TrimPrefix(q.stats.State.String(), "QUEUE_STATE_")
	return fmt.Sprint(state, " ", q.stats.DataCopies, " ", load, " ", q.stats.Concerns, checks)
}

func TestMerge(t *testing.T) {
	for _, c := range []struct {
		name       string
		partitions int
		change     func(*scene)
		want       string
	}{
		{"all is well", 1, func(*scene) {}, "HEALTHY 2 10/4/1/1000 [] []"},
		{"a consumer of two partitions counts once", 2, func(*scene) {}, "HEALTHY 2 20/8/1/1000 [] []"},
		{"the leader's counters hold", 1, func(s *scene) {
			s.at(2, 0).Stored.Applied, s.group(2).Unfinished = 101, 11
		}, "HEALTHY 2 10/4/1/1000 [] []"},
		{"a newer leader is believed", 1, func(s *scene) {
			s.at(2, 0).Lead, s.group(2).Unfinished = &surveyv1.Lead{Term: 6, QuorumState: 1, DataCopies: 1}, 11
		}, "ONE_DISK 1 11/4/1/1000 [] [copies quorum]"},
		{"a former leader is not", 1, func(s *scene) {
			s.queue.Partitions[0].LeaderHost, s.queue.Partitions[0].LeaderEpoch = 2, 6
		}, "UNKNOWN 0 10/4/1/1000 [unknown] []"},
		{"the leader's host is older", 1, func(s *scene) {
			s.queue.Partitions[0].LeaderHost, s.at(1, 0).Lead, s.reports[2] = 2, nil, nil
		}, "UNKNOWN 0 10/?/?/1000 [unknown] []"},
		{"the leader's host fell silent after its report", 1, func(s *scene) {
			s.silent[1], s.group(2).Unfinished = true, 9
		}, "STOPPED 0 9/4/1/1000 [stopped] [leader quorum]"},
		{"a sleeping leader has lost its voters", 1, func(s *scene) {
			s.silent[2], s.silent[3] = true, true
		}, "STOPPED 0 10/?/?/1000 [stopped] [home-alive leader]"},
		{"a replica that does not vote is no quorum", 1, func(s *scene) {
			s.silent[3], s.queue.Partitions[0].Replicas[1].Role = true, "non-voting"
			s.group(1).HomeHost = 1
		}, "STOPPED 0 10/0/0/1000 [stopped] [leader]"},
		{"without a leader the most advanced replica counts", 1, func(s *scene) {
			s.queue.Partitions[0].LeaderHost, s.at(1, 0).Lead = 0, nil
			s.at(2, 0).Stored.Applied, s.group(2).Unfinished = 101, 11
		}, "STOPPED 0 11/4/1/1000 [stopped] [leader]"},
		{"a quarantine halts", 1, func(s *scene) {
			s.queue.Partitions[0].QuorumState = partition.QuorumHalted
			for _, host := range []uint64{1, 2} {
				s.at(host, 0).Stored = nil
				s.at(host, 0).Standing = &tierqv1.ReplicaStanding{ReplicaId: host, Host: host, Standing: "quarantined"}
			}
		}, "STOPPED 0 ? [stopped] [quorum standing]"},
		{"a full disk refuses publishes", 1, func(s *scene) {
			s.reports[2].Reading = &tierqv1.HostReading{DiskLow: true}
		}, "READ_ONLY 2 10/4/1/1000 [read-only] []"},
		{"a witness's disk does not", 1, func(s *scene) {
			s.reports[3].Reading = &tierqv1.HostReading{DiskLow: true}
		}, "HEALTHY 2 10/4/1/1000 [] []"},
		{"an unreported partition is not a missing group", 2, func(s *scene) {
			s.reports[1].Replicas, s.reports[2].Replicas = s.reports[1].Replicas[:1], s.reports[2].Replicas[:1]
		}, "UNKNOWN 0 ? [unknown] []"},
		{"the home does not know of its group yet", 1, func(s *scene) {
			s.at(2, 0).Stored.Groups = nil
		}, "HEALTHY 2 10/?/?/1000 [] []"},
		{"a home that is ahead has not miscounted", 1, func(s *scene) {
			s.at(2, 0).Stored.Applied, s.at(2, 0).Live[0].InFlight = 101, 15
		}, "HEALTHY 2 10/10/1/1000 [] []"},
		{"a home at the same index has", 1, func(s *scene) {
			s.at(2, 0).Live[0].InFlight = 15
		}, "HEALTHY 2 10/15/1/1000 [] [in-flight]"},
		{"one age is not read yet", 2, func(s *scene) {
			s.at(1, 1).Live[0].OldestAgeMs = nil
		}, "HEALTHY 2 20/8/1/? [] []"},
		{"a report without live figures is ignored", 1, func(s *scene) {
			s.at(2, 0).Live = nil
		}, "HEALTHY 2 10/?/?/1000 [] []"},
		{"only its host knows that a replica is overdue", 1, func(s *scene) {
			s.at(2, 0).Standing = &tierqv1.ReplicaStanding{ReplicaId: 2, Host: 2, Standing: "ok", Overdue: true}
		}, "HEALTHY 2 10/4/1/1000 [] [checkpoints]"},
		{"concerns come gravest first", 1, func(s *scene) {
			s.queue.Options.Paused, s.at(1, 0).Stored.Full = true, "it holds much"
			s.group(1).Dead, s.group(1).Config.MaxInFlight, s.at(2, 0).Live[0].Parked = 1, 4, &tierqv1.ParkedExport{}
		}, "HEALTHY 2 10/4/1/1000 [full parked dead in-flight-limit paused] [dead-letters limits]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScene(c.partitions)
			c.change(s)
			before := fmt.Sprint(s.reports)
			require.Equal(t, c.want, summary(s.survey(&meter{}, 0)))
			require.Equal(t, before, fmt.Sprint(s.reports), "reports are shared, so a merge must not change them")
		})
	}
}

func TestUnevenGroupsAreFoundOnlyIfTheyLast(t *testing.T) {
	s, m := newScene(2), &meter{}
	s.at(1, 1).Stored.Groups = nil
	require.NotContains(t, summary(s.survey(m, 0)), "everywhere")
	require.Contains(t, summary(s.survey(m, unevenAfter)), "everywhere")
}

func TestTheAccountIsTheHomesAndAddsUpToTheLeadersCounters(t *testing.T) {
	s := newScene(1)
	account := func() string {
		_, q := s.survey(&meter{}, 0)
		a := q.groups[0].Account
		return fmt.Sprint(a.Ready, a.InFlight, a.Retrying, q.groups[0].InFlight)
	}
	s.at(1, 0).Live[0].Account = &tierqv1.GroupAccount{Ready: 7, InFlight: 1, Retrying: 2}
	s.at(2, 0).Live[0].Account = &tierqv1.GroupAccount{Ready: 2, InFlight: 4, Retrying: 3}
	require.Equal(t, "3 4 3 4", account())
	s.at(2, 0).Live[0].Account = nil
	require.Equal(t, "4 4 2 4", account(), "a home of the second release tells only its leases")
	s.reports[2] = nil
	require.Equal(t, "7 1 2 1", account(), "without the home, the recorded leases are in flight")
}

func TestNoConsumer(t *testing.T) {
	s, m := newScene(2), &meter{}
	lacks := func(after time.Duration) bool {
		_, q := s.survey(m, after)
		return slices.Contains(q.stats.Concerns, concernNoConsumer)
	}
	s.at(1, 0).Live[0].OldestAgeMs, s.at(2, 0).Live[0].Consumers = new(uint64(60_000)), nil
	require.False(t, lacks(0), "a consumer is at the other partition")
	s.at(2, 1).Live[0].Consumers = nil
	require.True(t, lacks(time.Second))
	_, q := s.survey(m, time.Second)
	require.Equal(t, []string{"g"}, (&Monitor{}).withHistory(q).GroupsWithoutConsumer)
	s.at(1, 0).Stored.Applied, s.group(1).Acked = 101, 1
	require.False(t, lacks(2*time.Second), "a consumer that polls has settled a message")
	require.True(t, lacks(2*time.Second+idleAfter))
	s.reports[2] = nil
	require.False(t, lacks(3*time.Second+idleAfter), "the home has not reported")

	s = newScene(1)
	s.at(1, 0).Stored.Groups, s.at(1, 0).Live[0].OldestAgeMs = nil, new(uint64(60_000))
	require.True(t, lacks(time.Hour))
	s.queue.Options.Mode = tierqv1.QueueMode_QUEUE_MODE_LOG
	require.False(t, lacks(time.Hour), "a log needs no group")
}

func TestAStalledHostIsNotBelieved(t *testing.T) {
	s := newScene(1)
	s.health = map[uint64]string{1: tierqv1.HealthStalled}
	_, q := s.survey(&meter{}, 0)
	require.Equal(t, stopped, q.parts[0].state, "host 1 still claims to lead with two copies")

	s.at(2, 0).Lead = &surveyv1.Lead{Term: 6, DataCopies: 1}
	_, q = s.survey(&meter{}, 0)
	require.Equal(t, oneDisk, q.parts[0].state)
}
