package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue/store"
)

const (
	// fetchTries bounds the failed tries of a job. A later try reuses what an earlier try has staged.
	fetchTries = 3
	// fetchRetry is the pause before such a try, after which the reports say which hosts are left.
	fetchRetry = time.Second
	// givenUpFor is how long a replica that has given up waits for a stream before it fetches again.
	givenUpFor = time.Minute
	// roomRetry is how often a replica without room lists again: the state may have shrunk.
	roomRetry = 30 * time.Second
)

var (
	errStreamed     = errors.New("the leader streams the whole state")
	errNotNeeded    = errors.New("the replica no longer needs the fetch")
	errOldSources   = errors.New("no host with a sound replica can serve a fetch: it needs this version and TierQ's log")
	errSuspect      = errors.New("the replica is quarantined or disputed, and no heal is granted")
	errDamagedAgain = errors.New("the replica is damaged again after a heal: check the disk")
)

// fetchJob takes one replica of this host through wait, fetch, switch and replay.
type fetchJob struct {
	c    *catchUp
	log  *zap.Logger
	key  replicaKey
	heal bool
	// lastEntry is the end of the replica's log at the job's start.
	lastEntry uint64
	began     time.Time
	status    fetchStatus

	// ctx ends the fetch, with the reason as its cause. A switch that has begun goes on.
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newFetchJob(c *catchUp, key replicaKey, heal bool) *fetchJob {
	marks, _ := c.engine.logMarks(key.Shard)
	j := &fetchJob{c: c, key: key, heal: heal, lastEntry: max(marks.Last, marks.Snapshot), began: time.Now()}
	j.log = c.log.With(zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica), zap.Bool("heal", heal))
	j.status.report = peer.FetchReport{Host: c.cfg.HostID, Shard: key.Shard, Replica: key.Replica, Heal: heal}
	j.status.enter(peer.PhaseWaiting, "")
	j.ctx, j.cancel = context.WithCancelCause(c.tasks.Context())
	return j
}

func (j *fetchJob) enter(phase, reason string) {
	if j.status.enter(phase, reason) {
		j.c.peers.ReportSoon()
		j.c.poke()
	}
}

// needed is false once the replica has left, has changed its need of a heal, or has got on by Raft.
func (j *fetchJob) needed() bool {
	marks, _ := j.c.engine.logMarks(j.key.Shard)
	return j.c.stays(j.key) && j.heal == j.c.needsHeal(j.key) &&
		(j.heal || max(marks.Commit, marks.Snapshot) <= j.lastEntry && !j.c.level(j.key.Shard))
}

// review ends a fetch that is no longer needed, or has passed a bound of this host's own hold.
func (j *fetchJob) review() {
	if !j.needed() {
		j.cancel(errNotNeeded)
	} else if refused := j.c.holds.Of(logpin.Key(j.key)).Refused; refused != nil {
		j.cancel(refused)
	}
}

// until polls a condition, and returns the cause if ctx ends first.
func until(ctx context.Context, done func() bool) error {
	for ctx.Err() == nil && !done() {
		task.Pause(ctx, catchUpTick)
	}
	return context.Cause(ctx)
}

func (j *fetchJob) run(ctx context.Context) {
	defer j.cancel(nil)
	j.log.Info("a replica fetches what it lacks from the other replicas", event.Is("catch-up-started"))
	switch err := j.persist(); {
	case err == nil:
		j.replay(ctx)
	case ctx.Err() != nil:
	case errors.Is(err, errNotNeeded) || !j.needed():
		j.log.Info("a replica no longer needs its fetch", event.Is("catch-up-dropped"))
	case j.heal && errors.Is(err, errStreamed): // the heal begins again after the install
		j.enter(peer.PhaseWaiting, err.Error())
		soon, cancel := context.WithTimeout(ctx, roomRetry)
		defer cancel()
		_ = until(soon, func() bool { return !j.needed() || j.c.level(j.key.Shard) })
	default:
		j.giveUp(ctx, err)
	}
}

// persist tries until the replica runs on a fetched state, or cannot get such a state.
func (j *fetchJob) persist() error {
	for failures := 0; ; {
		err := j.try()
		lack, lacksRoom := errors.AsType[*diskspace.LackError](err)
		switch {
		case err == nil:
			return nil
		case j.ctx.Err() != nil:
			return context.Cause(j.ctx)
		case lacksRoom && j.heal: // a rebuild frees the old state first
			return err
		case lacksRoom: // a stream would need even more
			j.awaitRoom(lack)
		default:
			if store.IsDamaged(err) {
				j.c.dropStage(j.key.Shard)
			}
			if failures++; failures == fetchTries {
				return err
			}
			j.enter(peer.PhaseWaiting, err.Error())
			task.Pause(j.ctx, fetchRetry)
		}
	}
}

func (j *fetchJob) awaitRoom(lack *diskspace.LackError) {
	j.log.Warn("a replica has no room for what it must fetch, and waits", event.Is("no-room"), zap.Error(lack))
	j.enter(peer.PhaseWaiting, lack.Error())
	spare, since := j.c.disk.Spare(), time.Now()
	if spare == 0 { // a stage must not keep the disk below its line
		j.c.dropStage(j.key.Shard)
	}
	_ = until(j.ctx, func() bool {
		return time.Since(since) >= roomRetry || j.c.disk.Spare() >= spare+lack.Need-lack.Free
	})
}

// hasSource says whether a host can serve now. It cancels a job that no host will serve.
func (j *fetchJob) hasSource() bool {
	hosts, unable := j.c.sources(j.key.Shard)
	standing := j.c.isolation.get(j.key)
	_, mended := j.c.mended.Load(j.key)
	switch {
	case !j.heal && (standing.Quarantined || standing.Disputed):
		j.cancel(errSuspect)
	case mended && hasShard(j.c.troubles.damaged(), j.key.Shard):
		j.cancel(errDamagedAgain)
	case len(hosts) == 0 && unable > 0:
		j.cancel(errOldSources)
	case len(hosts) == 0:
		j.enter(peer.PhaseWaiting, "no other sound full replica runs")
	}
	return len(hosts) > 0
}

func (j *fetchJob) try() error {
	if err := until(j.ctx, j.hasSource); err != nil {
		return err
	}
	if len(j.c.turns) == statesAtOnce {
		j.enter(peer.PhaseWaiting, fmt.Sprintf("the host fetches %d other states", statesAtOnce))
	}
	select {
	case j.c.turns <- struct{}{}:
		defer func() { <-j.c.turns }()
	case <-j.ctx.Done():
		return context.Cause(j.ctx)
	}
	j.enter(peer.PhaseListing, "")
	j.handOn()
	minIndex, err := j.awaitHolds()
	if err != nil {
		return err
	}
	defer j.c.disk.EndFetch(j.key.Shard)
	s, err := j.fetch(minIndex)
	if err != nil {
		return err
	}
	return j.switchTo(s)
}

// handOn gives away the lead of a damaged replica, so that its stop costs no election.
func (j *fetchJob) handOn() {
	run, err := j.c.engine.running(j.key.Shard)
	if leader, _ := j.c.engine.ownLeader(j.key.Shard); err != nil || leader != run.id || run.restraint.withheld.Load() {
		return
	}
	if to := j.c.handover.successor(run); to != 0 {
		_ = j.c.handover.quietly(j.ctx, run, to, handOvers)
	}
}

// awaitHolds returns an index from which the log is kept that the replica will replay.
func (j *fetchJob) awaitHolds() (minIndex uint64, err error) {
	before := ^uint64(0)
	err = until(j.ctx, func() bool {
		i, invited := j.c.invitation(j.key)
		applied := j.applied()
		still := applied == before // a replica that has just started first replays its own log
		minIndex, before = max(applied, i.HeldFrom), applied
		if j.heal {
			return j.c.holds.Of(logpin.Key(j.key)).Held && (!invited || i.HeldFrom != 0)
		}
		j.status.setSteps(applied)
		return still && i.HeldFrom != 0
	})
	return minIndex, err
}

func (j *fetchJob) applied() uint64 {
	if run, err := j.c.engine.running(j.key.Shard); err == nil {
		return run.applied.Load()
	}
	return 0
}

func (j *fetchJob) fetch(minIndex uint64) (s stateSwitch, err error) {
	id := j.key.Shard
	var shard *store.Shard
	if shard, err = j.c.states.store.Shard(id); err != nil {
		return s, err
	}
	if s.stage, err = shard.Stage(); err != nil {
		return s, err
	}
	s.key, s.base = j.key, j.applied() // before the snapshot: an entry in between makes the switch refuse a merge
	own := shard.Snapshot()
	defer func() { _ = own.Close() }()
	var begun atomic.Bool
	got, err := j.c.cfg.Fetcher.Fetch(j.ctx, FetchOrder{
		Shard: id, MinIndex: minIndex, Own: own, Stage: s.stage, Heal: j.heal, Progress: j.status.progress,
		Room: func(bytes uint64) error { return j.c.disk.Fetch(id, bytes, begun.Swap(true)) },
		Sources: func() []uint64 {
			hosts, _ := j.c.sources(id)
			return hosts
		},
	})
	s.index, s.anchor, s.whole, s.drop = got.Index, got.Anchor, got.Whole, got.Drop
	return s, err
}

func (j *fetchJob) switchTo(s stateSwitch) error {
	j.handOn()
	if j.review(); j.ctx.Err() != nil {
		return context.Cause(j.ctx)
	}
	j.enter(peer.PhaseSwitching, "")
	if err := j.c.isolation.markUnproven(j.key, s.index, false); err != nil {
		return err
	}
	s.placed = func() { j.placed(s.index) }
	stopped, err := j.c.runner.switchState(j.c.tasks.Context(), s)
	if err != nil {
		return err
	}
	if j.heal {
		j.c.healed.Add(1)
	} else {
		j.c.fetched.Add(1)
	}
	r := j.status.get()
	var sources []string
	for _, source := range r.Sources {
		sources = append(sources, fmt.Sprintf("host %d: %d bytes", source.Host, source.Bytes))
	}
	j.log.Info("a replica runs on its fetched state, and waits to be verified", event.Is("catch-up-switched"),
		zap.Uint64("index", s.index), zap.Uint64("fetched_bytes", r.FetchedBytes),
		zap.Uint64("reused_bytes", r.ReusedBytes), zap.String("sources", strings.Join(sources, ", ")),
		zap.Duration("took", time.Since(j.began)), zap.Duration("stopped", stopped))
	return nil
}

// placed runs when the fetched state is durable, before the replica starts on it.
func (j *fetchJob) placed(index uint64) {
	if j.heal {
		if hasShard(j.c.troubles.damaged(), j.key.Shard) {
			j.c.mended.Store(j.key, true)
		}
		j.c.troubles.forget(j.key.Shard)
		_ = j.c.isolation.markUnproven(j.key, index, true) // until the mark is written, a restart heals again
	}
	if j.c.cfg.OnInstalled != nil {
		j.c.cfg.OnInstalled(j.key.Shard)
	}
}

// replay keeps the logs held until the replica has reached its leader.
func (j *fetchJob) replay(ctx context.Context) {
	j.enter(peer.PhaseReplaying, "")
	_ = until(ctx, func() bool {
		j.status.setSteps(j.applied())
		_, behindAgain := j.c.invitation(j.key)
		return behindAgain || j.c.level(j.key.Shard) || !j.c.stays(j.key) ||
			j.c.holds.Of(logpin.Key(j.key)).Refused != nil
	})
}

// giveUp asks for a stream, or for a rebuild in place of a heal.
func (j *fetchJob) giveUp(ctx context.Context, why error) {
	j.c.givenUp.Add(1)
	j.log.Warn("a replica has abandoned its fetch: the leader streams the whole state, or the replica is rebuilt",
		event.Is("catch-up-given-up"), zap.Error(why))
	j.c.dropStage(j.key.Shard)
	j.enter(peer.PhaseGivenUp, why.Error())
	j.c.reconcile.Notify()
	since := time.Now()
	_ = until(ctx, func() bool { return !j.needed() || time.Since(since) >= givenUpFor })
}
