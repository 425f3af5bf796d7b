package monitor

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/sqs"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// GetQueueStats implements api.Monitor.
func (m *Monitor) GetQueueStats(ctx context.Context,
	r *tierqv1.GetQueueStatsRequest) (*tierqv1.GetQueueStatsResponse, error) {
	named, err := m.queue(ctx, r.GetQueue())
	if err != nil {
		return nil, err
	}
	s, err := m.surveyor.ofQueue(ctx, named.ID)
	if err != nil {
		return nil, err
	}
	if len(s.queues) == 0 {
		return nil, fleet.UnknownQueue(ctx, m.host.Raft.Catalog(), named.Name)
	}
	q := s.queues[0]
	rights, all := api.RightsOf(ctx), m.surveyor.last.Load()
	var links letterLinks
	if all != nil {
		if id, _ := all.stamp.view.TenantID(q.tenant); id == q.tenantID {
			links = all.letterLinks()
		}
	}
	if rights.Grants != "" {
		all = nil // Overview has the loops among the caller's queues.
	}
	e := s.examineOne(q.seenWith(rights.Grants), all)
	out := &tierqv1.GetQueueStatsResponse{
		Stats: m.withHistory(q), Queue: q.queue, Groups: q.groups, UnreportedHosts: s.unreported(q),
		Findings: ofQueues(e.Groups()), Cards: cardsOfQueues(e.Cards()),
		SqsAttributes: sqs.Attributes(named, q.tenantID, q.groups),
	}
	links.annotate(out.Stats, scope{grants: rights.Grants})
	for i, p := range q.parts {
		stats := &tierqv1.PartitionStats{Number: p.Number, State: p.state, Load: q.load(q.parts[i : i+1])}
		if rights.Has(api.RoleAdmin) && rights.Grants.Allow(api.RoleAdmin, named.Name) {
			stats.Check = p.check
		}
		out.Partitions = append(out.Partitions, stats)
	}
	return out, nil
}

// GetSQSMessageID serves the call of that name.
func (m *Monitor) GetSQSMessageID(ctx context.Context,
	r *tierqv1.GetSQSMessageIDRequest) (*tierqv1.GetSQSMessageIDResponse, error) {
	q, err := m.queue(ctx, r.GetQueue())
	switch {
	case err != nil:
		return nil, err
	case r.Partition >= uint32(len(q.Shards)):
		return nil, code.New(code.InvalidArgument, "partition: %d, use 0 to %d", r.Partition, len(q.Shards)-1)
	case r.Address == 0:
		return nil, code.New(code.InvalidArgument, "address: name the message's address, which is at least 1")
	}
	id := sqs.MessageID(m.host.Raft.Catalog().Fleet(), q, r.Partition, r.Address, r.FirstId)
	return &tierqv1.GetSQSMessageIDResponse{MessageId: id}, nil
}

func (s *survey) unreported(q *queueFigures) (hosts []uint64) {
	for _, p := range q.parts {
		for _, r := range p.Replicas {
			if s.reports[r.Host].Report == nil && !slices.Contains(hosts, r.Host) {
				hosts = append(hosts, r.Host)
			}
		}
	}
	slices.Sort(hosts)
	return hosts
}

// examineOne examines one queue. A loop of dead letters leads through other queues, which the last survey of all has.
func (s *survey) examineOne(q *queueFigures, all *survey) *doctor.Examination {
	e := &doctor.Examination{Brief: true, Now: s.at}
	e.Fleet(s.status)
	s.examineQueue(e, q)
	forwards := inGroup(func(g groupFigures) bool { return g.Config.GetDeadLetterQueue() != "" })
	if all != nil && forwards(q) {
		if id, _ := all.stamp.view.TenantID(q.tenant); id == q.tenantID {
			all.examineLoops(e, q.tenant, []string{q.queue.Name}, q, "")
		}
	}
	return e
}
