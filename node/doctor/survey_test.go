package doctor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// fleetOf has the hosts 1 to 4, of which host 3 is a witness.
func fleetOf(silent ...uint64) *tierqv1.FleetStatusResponse {
	st := &tierqv1.FleetStatusResponse{CatalogLeaderHost: 1}
	for id := uint64(1); id <= 4; id++ {
		st.Hosts = append(st.Hosts, &tierqv1.Host{Id: id, Role: roleOf(id), Alive: !slices.Contains(silent, id)})
	}
	return st
}

func roleOf(host uint64) string {
	if host == 3 {
		return "witness"
	}
	return "full"
}

// on returns a healthy partition that the first of its hosts leads.
func on(hosts ...uint64) *tierqv1.Partition {
	p := &tierqv1.Partition{LeaderHost: hosts[0], DataCopies: uint32(min(2, len(hosts)))}
	for _, h := range hosts {
		p.Replicas = append(p.Replicas, &tierqv1.Replica{Host: h, Role: roleOf(h)})
	}
	return p
}

func inState(p *tierqv1.Partition, state, copies uint32) *tierqv1.Partition {
	p.QuorumState, p.DataCopies = state, copies
	return p
}

func queueOf(name string, partitions ...*tierqv1.Partition) *tierqv1.Queue {
	q := &tierqv1.Queue{Name: name, Partitions: partitions, Replicas: uint32(min(2, len(partitions[0].Replicas)))}
	for i, p := range partitions {
		p.Number = uint32(i)
	}
	return q
}

// survey is what a host examines: queues of one partition and one group, whose dead letters go to one queue.
type survey struct {
	fleet    *tierqv1.FleetStatusResponse
	names    []string
	queues   []*tierqv1.Queue
	groups   map[string][]*tierqv1.Group
	standing *tierqv1.CheckStatusResponse
}

func surveyOf(queues int, hostDown bool) *survey {
	s := &survey{fleet: fleetOf(), groups: map[string][]*tierqv1.Group{}, standing: &tierqv1.CheckStatusResponse{
		Replicas: []*tierqv1.ReplicaStanding{{Host: 1, Standing: "ok"}, {Host: 2, Standing: "ok"}}}}
	for i := range queues {
		name, p := fmt.Sprint("q", i), on(1, 2, 3)
		if hostDown {
			s.fleet, p = fleetOf(2), inState(p, stateSoft, 1)
		}
		s.names, s.queues = append(s.names, name), append(s.queues, queueOf(name, p))
		s.groups[name] = []*tierqv1.Group{
			{Name: "g", HomeHost: 1, Config: &tierqv1.GroupConfig{DeadLetterQueue: "dead"}}}
	}
	return s
}

func (s *survey) examine(brief bool) *Examination {
	e := &Examination{AllTenants: true, Brief: brief}
	e.Fleet(s.fleet)
	for _, q := range s.queues {
		e.Queue("acme", q, s.groups[q.Name])
		e.Growths("acme", q.Name, nil)
		e.NextLoss("acme", q)
		e.Standing(Partition{"acme", q.Name, 0}, s.standing)
	}
	e.Loops("acme", s.names, func(queue string) []*tierqv1.Group { return s.groups[queue] })
	return e
}

func TestAllocationsDoNotGrowWithQueues(t *testing.T) {
	for _, hostDown := range []bool{false, true} {
		allocations := func(queues int) float64 {
			s := surveyOf(queues, hostDown)
			return testing.AllocsPerRun(5, func() { s.examine(true) })
		}
		// The slack is for the pool of package fmt, which the race detector empties at random.
		require.Less(t, allocations(2000), allocations(20)+200, "a host is down: %v", hostDown)
	}
}

func BenchmarkThousandQueues(b *testing.B) {
	for _, c := range []struct {
		name            string
		hostDown, brief bool
	}{{"healthy", false, true}, {"host down", true, true}, {"host down, every detail", true, false}} {
		b.Run(c.name, func(b *testing.B) {
			s := surveyOf(1000, c.hostDown)
			b.ReportAllocs()
			for b.Loop() {
				e := s.examine(c.brief)
				e.Groups()
				e.Losses()
			}
		})
	}
}
