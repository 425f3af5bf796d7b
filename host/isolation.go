package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// isolationTick is how often a host looks at the shards that have a standing. A host without such shards rests.
const isolationTick = 100 * time.Millisecond

// isolation keeps the standings of the fleet's replicas, and enforces them on this host.
//
// Lock order: changeMu, enforceMu, a replica's restraint.mu, verdicts.mu.
type isolation struct {
	service
	*verdicts
	engine      *engine
	disk        *disk
	journal     *datadir.Journal
	peers       *peer.Peers
	roster      *fleetview.Roster
	standings   *quarantine.Table
	copies      *copies
	handover    *handover
	planner     *moves.Planner
	wakeCatchUp task.Signal

	wake task.Signal

	changeMu sync.Mutex // serializes the changes of own with their files
	unsaved  map[replicaKey]bool
	warning  task.Occasionally

	enforceMu sync.Mutex
	due       []catalog.Planned // the heals for which the reconcile loop was woken
}

// restraint is what the standings of a shard mean for this host's running replica.
type restraint struct {
	mu     sync.Mutex // orders Config.OnReplicaStarted and Config.OnWithheld
	opened bool

	withheld  atomic.Bool
	counting  atomic.Bool // the shard has a quarantined replica, so copies are reported even without a witness
	noCopy    atomic.Bool // the leader knows no quarantine, so this replica reports an empty disk
	handingOn atomic.Bool
}

func (i *isolation) poke() { i.wake.Notify() }

// impose changes the standing of a replica of this host. The change is in force before the disk is asked.
func (i *isolation) impose(key replicaKey, change func(Standing) Standing) {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	was := i.get(key)
	if now := change(was); now != was {
		i.announce(key, now)
		i.unsaved[key] = true
	}
	i.saveLocked()
}

// lift removes a standing that passes a test. The mark goes first, so that a restart does not bring the standing back.
func (i *isolation) lift(key replicaKey, test func(Standing) bool) (lifted bool, err error) {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	if s := i.get(key); s == (Standing{}) || !test(s) {
		return false, nil
	}
	if err := i.dir.remove(key, markFile); err != nil {
		return false, fmt.Errorf("remove the mark of shard %d: %w", key.Shard, err)
	}
	delete(i.unsaved, key)
	i.announce(key, Standing{})
	return true, nil
}

// forget removes the standing of a replica whose data are gone.
func (i *isolation) forget(key replicaKey) error {
	_, err := i.lift(key, func(Standing) bool { return true })
	return err
}

func (i *isolation) announce(key replicaKey, s Standing) {
	i.set(key, s)
	i.enforce()
	i.peers.ReportSoon()
	i.wakeCatchUp.Notify()
	i.poke()
}

// save writes the marks that are not on disk yet.
func (i *isolation) save() {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	i.saveLocked()
}

func (i *isolation) saveLocked() {
	for key := range i.unsaved {
		if err := i.dir.saveMark(key, i.get(key)); err == nil {
			delete(i.unsaved, key)
		} else if i.warning.Due() {
			i.log.Error("a replica's mark is not written yet, and a restart may forget the verdict: check the disk",
				zap.Uint64("shard", key.Shard), zap.Error(err))
		}
	}
}

// reports returns the standings of this host's replicas, in order.
func (i *isolation) reports() (out []peer.StandingReport) {
	i.mu.Lock()
	own := maps.Clone(i.own)
	i.mu.Unlock()
	for key, s := range own {
		out = append(out, peer.StandingReport{
			Shard: key.Shard, Replica: key.Replica, Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed,
			Serving: uint64(s.Serving), Index: s.Index, Reason: s.Reason, Unproven: s.Unproven,
			Stranded: s.Quarantined && i.standings.Stranded(key.Shard),
		})
	}
	slices.SortFunc(out, quarantine.Compare)
	return out
}

// run enforces the standings until ctx ends.
func (i *isolation) run(ctx context.Context) {
	for ticked := false; ; {
		catalogChanged := i.roster.Changed()
		i.enforce()
		var tick <-chan time.Time
		if table := i.standings.All(); len(table) > 0 {
			tick = time.After(isolationTick)
			for shard := range table {
				i.handOn(shard)
			}
		}
		i.save()
		if !ticked {
			i.sweep()
		}
		ticked = false
		select {
		case <-ctx.Done():
			return
		case <-tick:
			ticked = true
		case <-i.wake:
		case <-catalogChanged:
		}
	}
}

// enforce makes a new table, and brings this host's replicas in line with it.
func (i *isolation) enforce() {
	i.enforceMu.Lock()
	defer i.enforceMu.Unlock()
	v, before := i.roster.Catalog(), i.standings.All()
	table := i.standings.Gather(v, i.reports())
	i.copies.bar(table)
	i.standings.Replace(table)
	for shard := range table {
		i.restrain(shard)
	}
	for shard := range before {
		if table[shard] == nil {
			i.restrain(shard)
		}
	}
	due := i.planner.DueHeals(v)
	if !slices.Equal(due, i.due) || !maps.EqualFunc(before, table, slices.Equal) {
		i.due = due
		i.reconcile.Notify()
	}
}

// open decides whether a replica serves from its start, and then calls started.
func (i *isolation) open(run *running, started func()) {
	r := &run.restraint
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opened = true
	r.withheld.Store(i.standings.Withholds(run.shard, run.id))
	started()
}

// restrain brings this host's replica of a shard in line with the table.
func (i *isolation) restrain(shard uint64) {
	run, err := i.engine.running(shard)
	if err != nil {
		return
	}
	r := &run.restraint
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.opened {
		return
	}
	withheld := i.standings.Withholds(shard, run.id)
	if r.withheld.Swap(withheld) != withheld && i.cfg.OnWithheld != nil {
		run.state.call(func(reader queue.Reader) { i.cfg.OnWithheld(shard, run.id, reader, withheld) })
	}
	i.countCopies(run)
}

// countCopies makes the leader count only sound replicas as data copies.
func (i *isolation) countCopies(run *running) {
	r, all := &run.restraint, i.standings.Of(run.shard)
	if counting := all.AnyQuarantined(); r.counting.Swap(counting) != counting && !run.hasWitness.Load() {
		if counting {
			i.copies.expect(run.shard, len(i.standings.SoundReplicas(run.shard))-1) // first reports are on the way
			i.copies.reportOwn(run)
		} else {
			i.copies.forget(run.shard)
		}
	}
	_, leader, _, _ := i.roster.Leader(run.shard)
	if noCopy := all.Of(run.id).Quarantined && i.peers.IgnoresStandings(leader); r.noCopy.Swap(noCopy) != noCopy {
		i.copies.reportOwn(run)
	}
}

// handOn begins to give away the lead of a withheld replica. It does not wait.
func (i *isolation) handOn(shard uint64) {
	run, err := i.engine.running(shard)
	if err != nil || !run.restraint.withheld.Load() {
		return
	}
	if leader, _ := i.engine.ownLeader(shard); leader != run.id {
		return
	}
	to := i.handover.successor(run)
	if to == 0 || i.standings.Stranded(shard) || run.restraint.handingOn.Swap(true) {
		return
	}
	i.tasks.Go(func(ctx context.Context) {
		defer run.restraint.handingOn.Store(false)
		if i.handover.quietly(ctx, run, to, 1) == nil { // else the next tick tries again
			i.log.Info("a replica that serves nothing has transferred its leadership", event.Is("leader-moved"),
				zap.Uint64("shard", shard), zap.Uint64("to", uint64(to)))
		}
	})
}

// sweep removes the evidence of deleted queues, and the marks of replicas that an older version has removed.
func (i *isolation) sweep() {
	keys, err := i.dir.replicas()
	for _, key := range keys {
		if !i.journal.Get(key).Removed && !i.roster.Catalog().Forgotten(key.Shard) {
			continue
		}
		err = errors.Join(err, i.forget(key))
		if p, _ := i.roster.Catalog().Placement(key.Shard); p.Deleted {
			err = errors.Join(err, i.dir.remove(key, evidenceFile))
		}
	}
	if err != nil && i.warning.Due() {
		i.log.Warn("the quarantine directory is not cleaned", zap.Error(err))
	}
}
