package host

import (
	"context"
	"maps"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// watchEvery is how often the watch looks at the other hosts. A change there makes it look at all replicas.
const watchEvery = 50 * time.Millisecond

// sleepWatch keeps the shards awake that are not calm. It goes by states, not by events, so a wake that is lost is
// repeated. One goroutine owns it.
type sleepWatch struct {
	*sleep
	hosts   map[uint64]contact
	changed time.Duration // when hosts last did
	next    time.Duration // when all replicas are looked at again
}

// contact is how this host hears another one.
type contact struct {
	alive, silent bool // neither: never heard; a stalled host is silent
	pulsing       bool
	cut           bool // alive, but Raft does not reach it both ways
	process       uint64
}

// watch runs until ctx ends.
func (s *sleep) watch(ctx context.Context) {
	w := &sleepWatch{sleep: s}
	every := min(s.after/10, s.cfg.Silence)
	for ctx.Err() == nil {
		news := w.lookAtHosts()
		if now := s.now(); news || now >= w.next {
			w.next = now + every
			s.engine.replicas.Range(func(_, v any) bool {
				w.look(v.(*running), news)
				return true
			})
		}
		task.Pause(ctx, min(watchEvery, every))
	}
}

// lookAtHosts reports whether the contact to any host has changed.
func (w *sleepWatch) lookAtHosts() bool {
	hosts, silent := map[uint64]contact{}, map[uint64]bool{}
	for _, id := range w.roster.Others() {
		c := contact{pulsing: w.pulses.heard(id), process: w.peers.Process(id)}
		judged := w.roster.Condition(id)
		c.alive, c.cut = judged.Works(), !judged.Linked
		if c.silent = !c.alive && c.process != 0; c.silent || c.cut {
			silent[id] = true
		}
		hosts[id] = c
	}
	if maps.Equal(hosts, w.hosts) {
		return false
	}
	w.hosts, w.changed = hosts, w.now()
	w.copies.silence(silent)
	return true
}

// look wakes a replica that must not sleep, long before the engine would quiesce it.
func (w *sleepWatch) look(run *running, news bool) {
	if run.witness || !w.allowed(run.shard) {
		return
	}
	drowsy := w.drowsy(run)
	switch {
	case w.leftAwake(run):
		w.wake(run)
	case !drowsy && w.since(&run.activity.stirred) < w.after/4:
	case !w.calm(run) && !(drowsy && w.yields(run)):
		w.wake(run)
	case news && drowsy:
		w.tell(run)
	}
}

// leftAwake says whether a follower is still awake after its leader has fallen asleep. The follower would campaign.
// After a wake all replicas count their idle time from the same moment.
func (w *sleepWatch) leftAwake(run *running) bool {
	left := run.activity.left.Load()
	if left == 0 {
		return false
	}
	if due := time.Duration(left) + w.election/2; w.now() < due {
		w.next = min(w.next, due)
		return false
	}
	run.activity.left.CompareAndSwap(left, 0)
	return run.activity.stirred.Load() < left && !w.quiesced(run)
}

// yields says whether a follower of a leader that has just fallen silent lets another follower campaign first. Both
// would campaign at their next tick, and might split the votes.
func (w *sleepWatch) yields(run *running) bool {
	due := w.changed + w.election
	leader, _ := w.engine.ownLeader(run.shard)
	hostID, _ := w.roster.HostOf(run.shard, leader)
	if c, known := w.hosts[hostID]; !known || c.alive && c.pulsing || w.now() >= due {
		return false
	}
	alive := map[uint64]bool{w.cfg.HostID: true}
	for id, c := range w.hosts {
		alive[id] = c.alive
	}
	p, _ := w.roster.Placement(run.shard)
	lost := lostShard{shard: run.shard, run: run, dead: leader, standings: w.standings.Of(run.shard)}
	if !lost.place(p, alive) || lost.rank == 0 {
		return false
	}
	w.next = min(w.next, due)
	return true
}

// calm says whether Raft has nothing to do in a shard, as far as this host can tell: the leader and a quorum are
// there, and every replica on a host that is alive is level with this one and can sleep too.
func (s *sleep) calm(run *running) bool {
	own := s.engine.ownReport(run)
	p, ok := s.roster.Placement(run.shard)
	_, moves := s.roster.Catalog().Move(run.shard)
	marks, _ := s.engine.logMarks(run.shard)
	if !ok || moves || own.Leader == 0 || marks.Commit < marks.Last {
		return false
	}
	voters, there, led := 0, 0, false
	for _, r := range p.Replicas {
		if r.State.Gone() {
			continue
		}
		alive := s.roster.Condition(r.HostID).Works()
		if alive && r.ID != run.id && !s.level(own, r) {
			return false
		}
		if r.Votes() {
			voters++
		}
		if r.Votes() && alive {
			there++
			led = led || r.ID == queue.ReplicaID(own.Leader)
		}
	}
	return led && there > voters/2
}

// level says whether another replica runs, is where this host's replica is, and sleeps when this one does.
func (s *sleep) level(own peer.ShardReport, r catalog.Replica) bool {
	got, ok := s.peers.Reported(r.HostID, own.Shard)
	switch {
	case !ok || got.Cold || !s.pulses.heard(r.HostID) || !s.roster.Reachable(r.HostID):
		return false
	case got.Replica != uint64(r.ID) || got.Leader != own.Leader || got.Term != own.Term:
		return false
	case r.Birth == catalog.BirthWitness: // After a restart a witness reports no entry until it saves one.
		return got.LastIndex == own.LastIndex || got.LastIndex == 0
	}
	return got.LastIndex == own.LastIndex && got.Applied == own.Applied
}
