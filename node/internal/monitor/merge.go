package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The states of a queue.
const (
	unknown  = tierqv1.QueueState_QUEUE_STATE_UNKNOWN
	healthy  = tierqv1.QueueState_QUEUE_STATE_HEALTHY
	oneDisk  = tierqv1.QueueState_QUEUE_STATE_ONE_DISK
	readOnly = tierqv1.QueueState_QUEUE_STATE_READ_ONLY
	stopped  = tierqv1.QueueState_QUEUE_STATE_STOPPED
)

// queueFigures is a queue as a survey has it.
type queueFigures struct {
	tenant   string
	tenantID uint64
	queue    *tierqv1.Queue
	parts    []partitionFigures

	// uneven is set once the partitions have had different groups for longer than a create or a delete takes.
	uneven bool
	// young is set while a queue or partition is too new to have rates.
	young bool

	groups []*tierqv1.Group // as ListGroups returns them
	stats  *tierqv1.QueueStats
	// path is TENANT/NAME in lower case.
	path string
}

type partitionFigures struct {
	*tierqv1.Partition
	state tierqv1.QueueState
	check *tierqv1.CheckStatusResponse
	// shelved is the partition as it last went cold.
	shelved shelvedPart

	// stored is nil unless a full replica has reported. The other fields need it.
	stored   *surveyv1.Stored
	byLeader bool
	at       time.Time
	groups   []groupFigures
	oldest   *uint64 // of a partition without groups
	rates    *rates
}

type groupFigures struct {
	*tierqv1.Group
	oldestKnown, homeKnown bool
	consumers              []uint64
	// idle is set if nothing was settled for a minute.
	idle bool
}

// testimony is who is alive, and what these hosts have reported.
type testimony struct {
	alive   map[uint64]bool
	cuts    doctor.Cuts
	reports map[uint64]report
	cold    *coldSide // nil unless partitions go cold
}

// newTestimony drops the reports of hosts that have fallen silent or stalled since. A stalled host does not count as
// alive, and a host that only other hosts hear does.
func newTestimony(hosts []*tierqv1.Host, reports map[uint64]report) testimony {
	t := testimony{alive: map[uint64]bool{}, cuts: doctor.CutsOf(hosts), reports: map[uint64]report{}}
	for _, h := range hosts {
		switch {
		case h.Stalled():
			t.reports[h.Id] = report{missing: stalledHost}
		case h.Alive:
			t.alive[h.Id], t.reports[h.Id] = true, reports[h.Id]
		case h.Runs():
			t.alive[h.Id] = true
		}
	}
	return t
}

// merge completes q, which is this host's description of a queue.
func (t testimony) merge(q *tierqv1.Queue, checks StatusFunc) *queueFigures {
	out := &queueFigures{queue: q, parts: make([]partitionFigures, len(q.Partitions))}
	var row *shelved
	if t.cold != nil {
		row = t.cold.shelf.get(q.Id)
	}
	for i, p := range q.Partitions {
		f := &out.parts[i]
		f.Partition, f.check, f.shelved = p, checks(p.Shard, false), row.part(i)
		led := !p.Cold && t.takeLeadersWord(p)
		if !led && t.rests(q, p) {
			t.mergeCold(f, q.Name)
			continue
		}
		f.check, f.state = t.completeCheck(f.check), t.stateOf(p, led)
		if host, ok := t.source(p, led && f.state != stopped); ok {
			f.byLeader = f.state != stopped && led && host == p.LeaderHost
			t.takeFigures(f, q.Name, host)
		}
	}
	q.Unmatched, q.Schedules = 0, 0
	for i := range out.parts {
		stored := out.parts[i].stored
		q.Unmatched, q.Schedules = q.Unmatched+stored.GetUnmatched(), q.Schedules+stored.GetSchedules()
	}
	return out
}

// takeLeadersWord gives p the quorum state and the copies that its newest leader has reported, if there is one.
func (t testimony) takeLeadersWord(p *tierqv1.Partition) (led bool) {
	if p.QuorumState == partition.QuorumHalted {
		return false
	}
	if !t.cuts.HasQuorum(p, t.alive) { // A sleeping leader has not noticed.
		p.LeaderHost, p.LeaderApi, p.QuorumState = 0, "", partition.QuorumElecting
		return false
	}
	for _, r := range p.Replicas {
		if lead := t.reports[r.Host].byShard[p.Shard].GetLead(); lead != nil && lead.Term >= p.LeaderEpoch {
			p.LeaderHost, p.LeaderApi, p.LeaderEpoch, led = r.Host, r.Api, lead.Term, true
			p.QuorumState, p.DataCopies = lead.QuorumState, lead.DataCopies
		}
	}
	if !led && !t.alive[p.LeaderHost] {
		p.QuorumState = partition.QuorumElecting
	}
	return led
}

func (t testimony) stateOf(p *tierqv1.Partition, led bool) tierqv1.QueueState {
	diskLow := func(r *tierqv1.Replica) bool {
		return r.Role == "full" && t.reports[r.Host].GetReading().GetDiskLow()
	}
	switch {
	case p.QuorumState == partition.QuorumElecting || p.QuorumState == partition.QuorumHalted:
		return stopped
	case !led:
		return unknown
	case p.QuorumState == partition.QuorumReadOnly || slices.ContainsFunc(p.Replicas, diskLow):
		return readOnly
	case p.DataCopies == 1:
		return oneDisk
	}
	return healthy
}

// source returns the host whose counters hold: the leader's, or else that of the most advanced replica.
func (t testimony) source(p *tierqv1.Partition, led bool) (host uint64, ok bool) {
	var applied uint64
	for _, r := range p.Replicas {
		switch stored := t.reports[r.Host].byShard[p.Shard].GetStored(); {
		case stored == nil:
		case led && r.Host == p.LeaderHost:
			return r.Host, true
		case stored.Applied > applied: // A new replica that has applied nothing knows nothing.
			host, applied, ok = r.Host, stored.Applied, true
		}
	}
	return host, ok
}

func (t testimony) takeFigures(f *partitionFigures, queue string, host uint64) {
	f.take(t.reports[host].byShard[f.Shard], queue, t.reports[host].at, func(g *groupFigures) {
		g.takeHomesWord(t.reports[g.HomeHost].byShard[f.Shard], f.stored.Applied)
	})
}

// take reads a replica's report of some time. fromHome adds what only a group's home knows.
func (f *partitionFigures) take(replica *surveyv1.Replica, queue string, at time.Time, fromHome func(*groupFigures)) {
	f.stored, f.at, f.Full = replica.Stored, at, replica.Stored.Full
	f.UnmatchedKept = f.stored.UnmatchedKept
	f.Unmatched, f.UnmatchedLately, f.ScheduleFault = f.stored.Unmatched, replica.UnmatchedLately, replica.ScheduleFault
	f.ClockAheadMs, f.ScheduleWarnings = replica.ClockAheadMs, replica.ScheduleWarnings
	f.LostWithoutGroup, f.LostLately = f.stored.LostWithoutGroup, replica.LostLately
	if len(f.stored.Groups) == 0 {
		f.oldest = replica.Live[0].OldestAgeMs
	}
	f.groups = make([]groupFigures, len(f.stored.Groups))
	for i, stored := range f.stored.Groups {
		g, live := &f.groups[i], replica.Live[i]
		g.Group, g.oldestKnown = proto.CloneOf(stored), live.OldestAgeMs != nil
		g.Queue, g.OldestAgeMs, g.OldestAddress = queue, live.GetOldestAgeMs(), live.OldestAddress
		g.Account, g.InFlight, g.LostLately = live.Account, live.Account.GetInFlight(), live.LostLately
		fromHome(g)
		g.Account = route.FitAccount(g.Account, g.Group)
	}
}

// takeHomesWord adds what the home has reported, if that replica knows that it is the home. home may be nil.
func (g *groupFigures) takeHomesWord(home *surveyv1.Replica, applied uint64) {
	groups := home.GetStored().GetGroups()
	i, found := slices.BinarySearchFunc(groups, g.Id, func(g *tierqv1.Group, id uint64) int {
		return cmp.Compare(g.Id, id)
	})
	if !found || groups[i].HomeHost != g.HomeHost {
		return
	}
	live := home.Live[i]
	g.homeKnown, g.consumers, g.Account = true, live.Consumers, cmp.Or(live.Account, g.Account)
	g.InFlight, g.WaitingReceives, g.Parked = live.InFlight, live.WaitingReceives, live.Parked
	if home.Moving || home.Stored.Applied != applied { // Figures of two moments must not look like a miscount.
		g.InFlight = min(g.InFlight, g.Unfinished)
		if limit := g.Config.GetMaxInFlight(); limit != 0 {
			g.InFlight = min(g.InFlight, uint64(limit))
		}
	}
}

// completeCheck adds to this host's status what only each replica's own host knows.
func (t testimony) completeCheck(status *tierqv1.CheckStatusResponse) *tierqv1.CheckStatusResponse {
	for i, row := range status.Replicas {
		switch replica := t.reports[row.Host].byShard[status.Shard]; {
		case row.Error != "":
		case t.reports[row.Host].Report == nil:
			row.Error = fmt.Sprintf("host %d did not answer", row.Host)
		case replica == nil:
			row.Error = fmt.Sprintf("host %d does not hold the replica now", row.Host)
		case replica.Standing.GetReplicaId() == row.ReplicaId:
			status.Replicas[i] = replica.Standing
			if route.IsLaterRound(replica.LastRound, status.Last) {
				status.Last = replica.LastRound
			}
		}
	}
	return status
}
