package doctor

import (
	"fmt"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

	"github.com/tierq/tierq/internal/advice"
)

// Queue checks a queue's leaders, quorums and copies, and the homes and counters of its groups. The partitions carry
// their leaders' quorum states and copies, and the groups are as ListGroups returns them.
func (e *Examination) Queue(tenant string, q *tierqv1.Queue, groups []*tierqv1.Group) {
	full := e.fullness(tenant, q)
	for _, p := range q.Partitions {
		s := ofPartition(Partition{tenant, q.Name, p.Number})
		e.partition(s, q, p)
		e.fill(s.because(full), q, p)
		e.partitionClock(s, p)
		e.schedules(s, p, full)
		if q.Replicas == 1 {
			e.onlyReplica(s)
		} else {
			e.copies(s, p)
		}
	}
	e.unprocessed(tenant, q, groups)
	e.unmatched(tenant, q, groups)
	worked := slices.ContainsFunc(groups, hasSettled)
	for _, g := range groups {
		s := subject{Partition: Partition{Tenant: tenant, Queue: q.Name}, form: aGroup, name: g.Name}
		e.use(s.because(full), q, g, worked) // Such a group is what fills the queue.
		e.jobs(s, g.Account)
		if len(g.Partitions) == 0 {
			e.group(s, g, numbered(q, 0))
			continue
		}
		if f := e.unless(len(g.Partitions) == len(q.Partitions), groupIncomplete, s); f != nil {
			f.say("the group is in %d of %d partitions: complete it with %s, or delete it",
				len(g.Partitions), len(q.Partitions), advice.Command("tierq group create %s %s", q.Name, g.Name))
		}
		for _, part := range g.Partitions {
			s.form, s.Number = aGroupInPartition, part.Partition
			e.group(s, part, numbered(q, part.Partition))
		}
	}
}

// unmatched reports a queue that keeps messages which no filter matches, or has lately removed some.
func (e *Examination) unmatched(tenant string, q *tierqv1.Queue, groups []*tierqv1.Group) {
	lately, total, kept := false, uint64(0), uint64(0)
	for _, p := range q.Partitions {
		lately, total, kept = lately || p.UnmatchedLately, total+p.Unmatched, kept+p.UnmatchedKept
	}
	if !lately && kept == 0 {
		return
	}
	f := e.find(messagesUnmatched, ofQueue(tenant, q.Name))
	if f == nil {
		return
	}
	if f.names.name = "GROUP"; len(groups) == 1 { // Only the operator knows which of several groups should get them.
		f.names.name = groups[0].Name
	}
	if kept > 0 {
		f.say("%d messages that no group's filter matches are kept, and %d were removed: %s lists them, and once a "+
			"group's filter matches them, %s delivers them", kept, total,
			advice.Command("tierq browse %s --unmatched", q.Name),
			advice.Command("tierq message recover %s --group %s --all", q.Name, f.names.name))
	} else {
		f.say("%d messages were removed because no group's filter matches them, the last within the hour: %s shows "+
			"the filters", total, advice.Command("tierq group list %s", q.Name))
	}
}

// numbered returns a queue's partition, or nil.
func numbered(q *tierqv1.Queue, n uint32) *tierqv1.Partition {
	if n < uint32(len(q.Partitions)) && q.Partitions[n].Number == n {
		return q.Partitions[n]
	}
	for _, p := range q.Partitions {
		if p.Number == n {
			return p
		}
	}
	return nil
}

func isFull(r *tierqv1.Replica) bool { return r.Role == "full" }

func (e *Examination) partition(s subject, q *tierqv1.Queue, p *tierqv1.Partition) {
	e.leader(s, p)
	s = s.because(e.quorumCause(q, p))
	if f := e.unless(p.QuorumState == stateHealthy || p.LeaderHost == 0, quorumProblem(p.QuorumState), s); f != nil {
		f.Detail = QuorumName(p.QuorumState)
	}
}

// fill reports a partition that is near a limit. The remedy doubles each limit that the host has named.
func (e *Examination) fill(s subject, q *tierqv1.Queue, p *tierqv1.Partition) {
	if p.Full == "" {
		return
	}
	if f := e.find(partitionFull, s); f != nil {
		if strings.Contains(p.Full, "--max-messages") {
			f.names.flags = fmt.Sprint("--max-messages ", 2*q.GetOptions().GetMaxMessages())
		}
		if strings.Contains(p.Full, "--max-bytes") || f.names.flags == "" {
			f.names.flags += fmt.Sprint(" --max-bytes ", 2*q.GetOptions().GetMaxBytes())
		}
		f.say("full or nearly full: %s", p.Full)
	}
}

func (e *Examination) copies(s subject, p *tierqv1.Partition) {
	fulls := uint32(0)
	for _, r := range p.Replicas {
		if isFull(r) {
			fulls++
		}
	}
	if f := e.unless(p.DataCopies == 0 || p.DataCopies >= min(2, fulls), oneDisk, s.because(e.lastCopy(p))); f != nil {
		f.say("only %d disk holds new messages", p.DataCopies)
	}
}

// onlyReplica reports a partition of one replica. The row about the fleet covers the partitions of a lone host.
func (e *Examination) onlyReplica(s subject) {
	if len(e.alive) == 1 {
		return
	}
	before := "the other hosts hold no copy:"
	if len(e.alive) == 2 {
		before = "let a third host join, and"
	}
	if f := e.find(oneReplica, s); f != nil {
		f.say("data_copies=1: %s run `tierq replicate`", before)
	}
}

// group checks a group in one partition, which may be nil.
func (e *Examination) group(s subject, g *tierqv1.Group, p *tierqv1.Partition) {
	if !p.GetCold() { // A wake replaces a home that is gone.
		e.home(s.on(g.HomeHost), p)
	}
	// The queue and the group were read one after the other: only what later messages cannot break is checked.
	if f := e.unless(g.InFlight <= g.Unfinished+g.Acked, inFlightMiscounted, s); f != nil {
		f.say("%d in flight of %d unfinished", g.InFlight, g.Unfinished)
	}
	limit := uint64(g.GetConfig().GetMaxInFlight())
	if f := e.unless(limit == 0 || g.InFlight <= limit, inFlightOverLimit, s); f != nil {
		f.say("%d in flight, at most %d are allowed", g.InFlight, limit)
	}
	if f := e.unless(g.Parked == nil, lettersParked, s.because(e.parkedCause(s.Tenant, g.Parked))); f != nil {
		f.say("%d dead letters have waited %d ms for queue %s: %s",
			g.Exports, g.Parked.ForMs, g.Parked.DeadLetterQueue, g.Parked.Text)
	}
	if a := g.GetAccount(); a.GetLookAheadFull() {
		if f := e.find(lookAheadFull, s); f != nil {
			f.say("nothing is ready, and %d messages are blocked", a.Blocked)
		}
	}
	if f := e.unless(g.Retrying <= g.Unfinished, retryingMiscounted, s); f != nil {
		f.say("%d retrying of %d unfinished", g.Retrying, g.Unfinished)
	}
}

// home checks the subject's host as a group's home.
func (e *Examination) home(s subject, p *tierqv1.Partition) {
	if s.host == 0 {
		if f := e.find(homePending, s); f != nil {
			f.say("it has no home yet: the leader chooses one within seconds")
		}
		return
	}
	holds := slices.ContainsFunc(p.GetReplicas(), func(r *tierqv1.Replica) bool {
		return r.Host == s.host && isFull(r)
	})
	if f := e.unless(holds, homeMisplaced, s); f != nil {
		f.say("host %d is home and holds no full replica", s.host)
		for _, r := range p.GetReplicas() { // The remedy names the host to move to.
			if isFull(r) && (e.alive[r.Host] || f.names.host == s.host) {
				f.names.host = r.Host
			}
		}
	}
	idle := homeSilent
	if e.stalled[s.host] {
		idle = homeStalled
	}
	if f := e.unless(e.alive[s.host], idle, s.because(e.silence(s.host))); f != nil {
		f.say("its home, host %d, is %s: another one takes over within seconds", s.host, e.idleWord(s.host))
	}
}
