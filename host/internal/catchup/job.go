package catchup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/diskspace"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/transport"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue/store"
)

const (
	// fetchTries bounds the failed tries of a job. A later try reuses what an earlier try has staged.
	fetchTries = 3
	// fetchRetry is the pause after a failed try, which lets the reports show which sources are left.
	fetchRetry = time.Second
	// givenUpFor is how long a replica that has given up waits for Raft's snapshot before it fetches again.
	givenUpFor = time.Minute
	// roomRetry is how often a replica without disk space tries again, because the state may have shrunk.
	roomRetry = 30 * time.Second
)

var (
	errStreamed   = errors.New("the leader streams the whole state")
	errNotNeeded  = errors.New("the replica no longer needs the fetch")
	errOldSources = errors.New(
		"no host with a sound replica can serve a fetch: it needs this version and TierQ's log")
	errSuspect      = errors.New("the replica is quarantined or disputed, and no heal is granted")
	errDamagedAgain = errors.New("the replica is damaged again after a heal: check the disk")
)

// job brings one replica of this host up to date. It waits for a source, fetches the state (the phase "listing"), swaps
// it in, and replays the log. It gives up if that fails.
//
// A heal builds a separate copy of the state, because the replica keeps applying entries during the fetch, and its old
// blocks may be damaged. The replica then replays its own log from the fetched index.
type job struct {
	m    *Manager
	log  *zap.Logger
	key  datadir.ReplicaKey
	heal bool
	// lastEntry is the end of the replica's log at the job's start.
	lastEntry uint64
	began     time.Time
	status    jobStatus

	// ctx cancels the fetch, with the reason as its cause. A swap that has begun is not cancelled.
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newJob(c *Manager, key datadir.ReplicaKey, heal bool) *job {
	marks, _ := c.engine.LogMarks(key.Shard)
	j := &job{m: c, key: key, heal: heal, lastEntry: max(marks.Last, marks.Snapshot), began: time.Now()}
	j.log = c.Log.With(zap.Uint64("shard", key.Shard), zap.Uint64("replica", key.Replica), zap.Bool("heal", heal))
	j.status.report = peer.FetchReport{Host: c.HostID, Shard: key.Shard, Replica: key.Replica, Heal: heal}
	j.status.enter(peer.PhaseWaiting, "")
	j.ctx, j.cancel = context.WithCancelCause(c.Tasks.Context())
	return j
}

func (j *job) enter(phase, reason string) {
	if j.status.enter(phase, reason) {
		j.m.peers.ReportSoon()
		j.m.Wake()
	}
}

// needed returns false once the replica has left its shard, has begun or ceased to need a heal, or has made progress
// through Raft.
func (j *job) needed() bool {
	marks, _ := j.m.engine.LogMarks(j.key.Shard)
	return j.m.stays(j.key) && j.heal == j.m.needsHeal(j.key) &&
		(j.heal || max(marks.Commit, marks.Snapshot) <= j.lastEntry && !j.m.isCaughtUp(j.key.Shard))
}

// review cancels a fetch that is no longer needed, or whose pin on this host has exceeded a limit.
func (j *job) review() {
	if !j.needed() {
		j.cancel(errNotNeeded)
	} else if refused := j.m.pins.Of(logpin.Key(j.key)).Refused; refused != nil {
		j.cancel(refused)
	}
}

// until polls a condition, and returns the cause if ctx ends first.
func until(ctx context.Context, done func() bool) error {
	for ctx.Err() == nil && !done() {
		task.Pause(ctx, checkEvery)
	}
	return context.Cause(ctx)
}

func (j *job) run(ctx context.Context) {
	defer j.cancel(nil)
	j.log.Info("a replica fetches what it lacks from the other replicas", event.Is("catch-up-started"))
	switch err := j.persist(); {
	case err == nil:
		j.replay(ctx)
	case ctx.Err() != nil:
	case errors.Is(err, errNotNeeded) || !j.needed():
		j.log.Info("a replica no longer needs its fetch", event.Is("catch-up-dropped"))
	case j.heal && errors.Is(err, errStreamed): // The heal begins again after the snapshot is installed.
		j.enter(peer.PhaseWaiting, err.Error())
		soon, cancel := context.WithTimeout(ctx, roomRetry)
		defer cancel()
		_ = until(soon, func() bool { return !j.needed() || j.m.isCaughtUp(j.key.Shard) })
	default:
		j.giveUp(ctx, err)
	}
}

// persist tries until the replica runs on a fetched state. It returns an error if the job is cancelled or has failed
// too often.
func (j *job) persist() error {
	for failures := 0; ; {
		err := j.try()
		lack, lacksRoom := errors.AsType[*diskspace.LackError](err)
		switch {
		case err == nil:
			return nil
		case j.ctx.Err() != nil:
			return context.Cause(j.ctx)
		case lacksRoom && j.heal: // A rebuild needs less room, because it frees the old state first.
			return err
		case lacksRoom: // Raft's snapshot would need even more room, so the job waits.
			j.awaitRoom(lack)
		default:
			if store.IsDamaged(err) {
				j.m.dropStage(j.key.Shard)
			}
			if failures++; failures == fetchTries {
				return err
			}
			j.enter(peer.PhaseWaiting, err.Error())
			task.Pause(j.ctx, fetchRetry)
		}
	}
}

func (j *job) awaitRoom(lack *diskspace.LackError) {
	j.log.Warn("a replica has no room for what it must fetch, and waits", event.Is("no-room"), zap.Error(lack))
	j.enter(peer.PhaseWaiting, lack.Error())
	spare, since := j.m.disk.Spare(), time.Now()
	if spare == 0 { // The staged data must not keep the disk nearly full.
		j.m.dropStage(j.key.Shard)
	}
	_ = until(j.ctx, func() bool {
		return time.Since(since) >= roomRetry || j.m.disk.Spare() >= spare+lack.Need-lack.Free
	})
}

// hasSource reports whether some host can serve the state now. It cancels the job if waiting cannot help.
func (j *job) hasSource() bool {
	hosts, unable := j.m.sources(j.key.Shard)
	standing := j.m.verdicts.Get(j.key)
	_, mended := j.m.healedOnce.Load(j.key)
	switch {
	case !j.heal && (standing.Quarantined || standing.Disputed):
		j.cancel(errSuspect)
	case mended && j.m.failures.IsDamaged(j.key.Shard):
		j.cancel(errDamagedAgain)
	case len(hosts) == 0 && unable > 0:
		j.cancel(errOldSources)
	case len(hosts) == 0:
		j.enter(peer.PhaseWaiting, "no other sound full replica runs")
	}
	return len(hosts) > 0
}

func (j *job) try() error {
	if err := until(j.ctx, j.hasSource); err != nil {
		return err
	}
	if len(j.m.slots) == transport.SnapshotsAtOnce {
		j.enter(peer.PhaseWaiting, fmt.Sprintf("the host fetches %d other states", transport.SnapshotsAtOnce))
	}
	select {
	case j.m.slots <- struct{}{}:
		defer func() { <-j.m.slots }()
	case <-j.ctx.Done():
		return context.Cause(j.ctx)
	}
	j.enter(peer.PhaseListing, "")
	j.transferLead()
	minIndex, err := j.awaitPins()
	if err != nil {
		return err
	}
	defer j.m.disk.EndFetch(j.key.Shard)
	s, err := j.fetch(minIndex)
	if err != nil {
		return err
	}
	return j.swap(s)
}

// transferLead transfers the leadership away from a damaged replica, so that its stop costs no election timeout.
func (j *job) transferLead() {
	run, err := j.m.engine.FullReplica(j.key.Shard)
	if leader, _ := j.m.engine.OwnLeader(j.key.Shard); err != nil || leader != run.ID || run.Withheld() {
		return
	}
	if to := j.m.transfer.Successor(run); to != 0 {
		_ = j.m.transfer.PauseAndTransfer(j.ctx, run, to, election.TransferAttempts)
	}
}

// awaitPins waits until the shard's log is pinned on the hosts from which the replica will replay entries after the
// swap. It returns the lowest index that the fetched state may have.
func (j *job) awaitPins() (minIndex uint64, err error) {
	before := ^uint64(0)
	err = until(j.ctx, func() bool {
		i, invited := j.m.invitation(j.key)
		applied := j.applied()
		still := applied == before // A replica that has just started first replays its own log.
		minIndex, before = max(applied, i.HeldFrom), applied
		if j.heal {
			return j.m.pins.Of(logpin.Key(j.key)).Held && (!invited || i.HeldFrom != 0)
		}
		j.status.setSteps(applied)
		return still && i.HeldFrom != 0
	})
	return minIndex, err
}

func (j *job) applied() uint64 {
	if run, err := j.m.engine.FullReplica(j.key.Shard); err == nil {
		return run.Applied()
	}
	return 0
}

func (j *job) fetch(minIndex uint64) (s lifecycle.Swap, err error) {
	id := j.key.Shard
	var shard *store.Shard
	if shard, err = j.m.store.Shard(id); err != nil {
		return s, err
	}
	if s.Stage, err = shard.Stage(); err != nil {
		return s, err
	}
	// The applied index s.Base is read before the store's snapshot is taken. If an entry is applied in between, the
	// swap refuses the merge.
	s.Key, s.Base = j.key, j.applied()
	own := shard.Snapshot()
	defer func() { _ = own.Close() }()
	var begun atomic.Bool
	got, err := j.m.fetcher.Fetch(j.ctx, FetchOrder{
		Shard: id, MinIndex: minIndex, Own: own, Stage: s.Stage, Heal: j.heal, Progress: j.status.progress,
		Room: func(bytes uint64) error { return j.m.disk.Fetch(id, bytes, begun.Swap(true)) },
		Sources: func() []uint64 {
			hosts, _ := j.m.sources(id)
			return hosts
		},
	})
	s.Index, s.Anchor, s.Whole, s.Drop = got.Index, got.Anchor, got.Whole, got.Drop
	return s, err
}

func (j *job) swap(s lifecycle.Swap) error {
	j.transferLead()
	if j.review(); j.ctx.Err() != nil {
		return context.Cause(j.ctx)
	}
	j.enter(peer.PhaseSwitching, "")
	if err := j.m.isolation.MarkUnproven(j.key, s.Index, false); err != nil {
		return err
	}
	s.Placed = func() { j.placed(s.Index) }
	stopped, err := j.m.runner.Swap(j.m.Tasks.Context(), s)
	if err != nil {
		return err
	}
	if j.heal {
		j.m.healed.Add(1)
	} else {
		j.m.fetched.Add(1)
	}
	r := j.status.get()
	var sources []string
	for _, source := range r.Sources {
		sources = append(sources, fmt.Sprintf("host %d: %d bytes", source.Host, source.Bytes))
	}
	j.log.Info("a replica runs on its fetched state, and waits to be verified", event.Is("catch-up-switched"),
		zap.Uint64("index", s.Index), zap.Uint64("fetched_bytes", r.FetchedBytes),
		zap.Uint64("reused_bytes", r.ReusedBytes), zap.String("sources", strings.Join(sources, ", ")),
		zap.Duration("took", time.Since(j.began)), zap.Duration("stopped", stopped))
	return nil
}

// placed runs when the fetched state is durable, before the replica starts on it.
func (j *job) placed(index uint64) {
	if j.heal {
		if j.m.failures.IsDamaged(j.key.Shard) {
			j.m.healedOnce.Store(j.key, true)
		}
		j.m.failures.Forget(j.key.Shard)
		// The error is ignored. If the new standing cannot be written to disk, the only harm is that the replica is
		// healed again after a restart.
		_ = j.m.isolation.MarkUnproven(j.key, index, true)
	}
	if j.m.onInstalled != nil {
		j.m.onInstalled(j.key.Shard)
	}
}

// replay waits until the replica has caught up with its leader. The job lives until then, which keeps the logs pinned.
func (j *job) replay(ctx context.Context) {
	j.enter(peer.PhaseReplaying, "")
	_ = until(ctx, func() bool {
		j.status.setSteps(j.applied())
		_, behindAgain := j.m.invitation(j.key)
		return behindAgain || j.m.isCaughtUp(j.key.Shard) || !j.m.stays(j.key) ||
			j.m.pins.Of(logpin.Key(j.key)).Refused != nil
	})
}

// giveUp reports that the fetch has failed, and waits. The leader then sends Raft's snapshot, or the replica is rebuilt
// if it needed a heal.
func (j *job) giveUp(ctx context.Context, why error) {
	j.m.givenUp.Add(1)
	j.log.Warn("a replica has abandoned its fetch: the leader streams the whole state, or the replica is rebuilt",
		event.Is("catch-up-given-up"), zap.Error(why))
	j.m.dropStage(j.key.Shard)
	j.enter(peer.PhaseGivenUp, why.Error())
	j.m.Reconcile.Notify()
	since := time.Now()
	_ = until(ctx, func() bool { return !j.needed() || time.Since(since) >= givenUpFor })
}
