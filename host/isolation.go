package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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
// Lock order: changeMu, enforceMu, a replica's restraint.mu, mu.
type isolation struct {
	h     *RaftHost
	dir   *quarantineDir
	wake  task.Bell
	table atomic.Pointer[map[uint64]standings] // by shard, of all hosts; never nil, and replaced as a whole

	changeMu sync.Mutex // serializes the changes of own with their files
	unsaved  map[replicaKey]bool
	warning  task.Occasionally

	enforceMu sync.Mutex
	due       []catalog.Planned // the heals for which the reconcile loop was woken

	mu  sync.Mutex
	own map[replicaKey]Standing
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

func newIsolation(h *RaftHost) *isolation {
	i := &isolation{
		h: h, dir: newQuarantineDir(h.cfg.DataDir), wake: task.NewBell(),
		unsaved: map[replicaKey]bool{}, own: map[replicaKey]Standing{},
	}
	i.table.Store(new(map[uint64]standings))
	return i
}

func (i *isolation) poke() { i.wake.Ring() }

// of returns a shard's standings; nil for nearly every shard. It takes no lock.
func (i *isolation) of(shard uint64) standings { return (*i.table.Load())[shard] }

func (i *isolation) get(key replicaKey) Standing {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.own[key]
}

func (i *isolation) set(key replicaKey, s Standing) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if s == (Standing{}) {
		delete(i.own, key)
	} else {
		i.own[key] = s
	}
}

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
	i.h.peers.ReportSoon()
	i.h.catchUp.poke()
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
			i.h.log.Error("a replica's mark is not written yet, and a restart may forget the verdict: check the disk",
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
			Stranded: s.Quarantined && i.h.stranded(key.Shard),
		})
	}
	slices.SortFunc(out, compareStandings)
	return out
}

func compareStandings(a, b peer.StandingReport) int {
	return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Replica, b.Replica))
}

// run enforces the standings until ctx ends.
func (i *isolation) run(ctx context.Context) {
	for ticked := false; ; {
		catalogChanged := i.h.changed.Next()
		i.enforce()
		var tick <-chan time.Time
		if table := *i.table.Load(); len(table) > 0 {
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
	v, all := i.h.Catalog(), i.reports()
	for _, s := range i.h.peers.Standings() {
		p, _ := v.Placement(s.Shard)
		r, ok := p.Replica(queue.ReplicaID(s.Replica))
		if ok && !p.Deleted && r.State != catalog.ReplicaRemoved && r.HostID != i.h.cfg.HostID {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, compareStandings)
	table := map[uint64]standings{}
	for _, s := range all {
		table[s.Shard] = append(table[s.Shard], s)
	}
	i.h.copies.bar(table)
	before := *i.table.Swap(&table)
	for shard := range table {
		i.restrain(shard)
	}
	for shard := range before {
		if table[shard] == nil {
			i.restrain(shard)
		}
	}
	due := slices.DeleteFunc(i.h.heals(v), func(m catalog.Planned) bool { return !i.h.Vet(m).Possible() })
	if !slices.Equal(due, i.due) || !maps.EqualFunc(before, table, slices.Equal) {
		i.due = due
		i.h.poke()
	}
}

// open decides whether a replica serves from its start, and then calls started.
func (i *isolation) open(run *running, started func()) {
	r := &run.restraint
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opened = true
	r.withheld.Store(i.h.withholds(run.shard, run.id))
	started()
}

// restrain brings this host's replica of a shard in line with the table.
func (i *isolation) restrain(shard uint64) {
	h := i.h
	run, err := h.running(shard)
	if err != nil {
		return
	}
	r := &run.restraint
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.opened {
		return
	}
	if withheld := h.withholds(shard, run.id); r.withheld.Swap(withheld) != withheld && h.cfg.OnWithheld != nil {
		run.state.call(func(reader queue.Reader) { h.cfg.OnWithheld(shard, run.id, reader, withheld) })
	}
	i.countCopies(run)
}

// countCopies makes the leader count only sound replicas as data copies.
func (i *isolation) countCopies(run *running) {
	h, r, all := i.h, &run.restraint, i.of(run.shard)
	if counting := all.anyQuarantined(); r.counting.Swap(counting) != counting && !run.hasWitness.Load() {
		if counting {
			h.copies.expect(run.shard, len(h.soundReplicas(run.shard))-1) // their first reports are on the way
			h.copies.reportOwn(run)
		} else {
			h.copies.forget(run.shard)
		}
	}
	_, leader, _, _ := h.Leader(run.shard)
	if noCopy := all.of(run.id).Quarantined && h.peers.IgnoresStandings(leader); r.noCopy.Swap(noCopy) != noCopy {
		h.copies.reportOwn(run)
	}
}

// handOn begins to give away the lead of a withheld replica. It does not wait.
func (i *isolation) handOn(shard uint64) {
	h := i.h
	run, err := h.running(shard)
	if err != nil || !run.restraint.withheld.Load() {
		return
	}
	if leader, _ := h.ownLeader(shard); leader != run.id {
		return
	}
	to := h.successor(run)
	if to == 0 || h.stranded(shard) || run.restraint.handingOn.Swap(true) {
		return
	}
	h.tasks.Go(func(ctx context.Context) {
		defer run.restraint.handingOn.Store(false)
		if h.handOver(ctx, run, to, 1) == nil { // else the next tick tries again
			h.log.Info("leadership handed on by a replica that serves nothing", event.Is("leader-moved"),
				zap.Uint64("shard", shard), zap.Uint64("to", uint64(to)))
		}
	})
}

// sweep removes the evidence of deleted queues, and the marks of replicas that an older version has removed.
func (i *isolation) sweep() {
	keys, err := i.dir.replicas()
	for _, key := range keys {
		if !i.h.journal.Get(key).Removed && !i.h.Catalog().Forgotten(key.Shard) {
			continue
		}
		err = errors.Join(err, i.forget(key))
		if p, _ := i.h.Catalog().Placement(key.Shard); p.Deleted {
			err = errors.Join(err, i.dir.remove(key, evidenceFile))
		}
	}
	if err != nil && i.warning.Due() {
		i.h.log.Warn("the quarantine directory is not cleaned", zap.Error(err))
	}
}
