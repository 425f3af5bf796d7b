package lifecycle

import (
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
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/internal/tracker"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// isolationTick is how often the standings are enforced again, while any replica of the fleet has one.
const isolationTick = 100 * time.Millisecond

// Isolation keeps suspect replicas from serving. A replica is suspect if it has a standing: it is quarantined, disputed
// or unproven. Isolation changes and stores the standings of this host's replicas, merges them with those that other
// hosts report, and withholds the local replicas accordingly. Package quarantine has the rules.
//
// Lock order: changeMu, enforceMu, a replica's enforcement.mu, the lock inside i.verdicts.
type Isolation struct {
	*env.Env
	cfg         *Config
	verdicts    *storage.Verdicts
	engine      *engine.Engine
	disk        *storage.Disk
	journal     *datadir.Journal
	peers       *peer.Peers
	roster      *fleetview.Roster
	standings   *quarantine.Table
	tracker     *tracker.Tracker
	transfer    *election.LeaderTransfer
	planner     *moves.Planner
	wakeCatchUp task.Signal

	wake task.Signal

	changeMu sync.Mutex // serializes each change of a standing with the write of its file
	unsaved  map[datadir.ReplicaKey]bool
	warning  task.Occasionally

	enforceMu sync.Mutex
	due       []catalog.Planned // the heals for which the reconciler was last woken
}

// enforcement is the Isolation's state of one running replica.
type enforcement struct {
	mu     sync.Mutex // orders Config.OnReplicaStarted and Config.OnWithheld
	opened bool

	transferring atomic.Bool // a transfer of the replica's leadership is under way
}

// enforcements holds the enforcement of each replica.
var enforcements = engine.NewSlot[enforcement]()

// Wake makes Run enforce the standings now. It does not block.
func (i *Isolation) Wake() { i.wake.Notify() }

// setStanding changes the standing of a replica of this host. The change takes effect before it is written to disk. If
// the write fails, Run repeats it.
func (i *Isolation) setStanding(key datadir.ReplicaKey, change func(storage.Standing) storage.Standing) {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	was := i.verdicts.Get(key)
	if now := change(was); now != was {
		i.publish(key, now)
		i.unsaved[key] = true
	}
	i.saveLocked()
}

// lift removes a replica's standing if the function test returns true for it. The file that stores the standing is
// removed first, so that a restart does not bring the standing back.
func (i *Isolation) lift(key datadir.ReplicaKey, test func(storage.Standing) bool) (lifted bool, err error) {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	if s := i.verdicts.Get(key); s == (storage.Standing{}) || !test(s) {
		return false, nil
	}
	if err := i.verdicts.RemoveStanding(key); err != nil {
		return false, fmt.Errorf("remove the mark of shard %d: %w", key.Shard, err)
	}
	delete(i.unsaved, key)
	i.publish(key, storage.Standing{})
	return true, nil
}

// Forget removes the standing of a replica whose data are gone.
func (i *Isolation) Forget(key datadir.ReplicaKey) error {
	_, err := i.lift(key, func(storage.Standing) bool { return true })
	return err
}

func (i *Isolation) publish(key datadir.ReplicaKey, s storage.Standing) {
	i.verdicts.Set(key, s)
	i.Enforce()
	i.peers.ReportSoon()
	i.wakeCatchUp.Notify()
	i.Wake()
}

// save writes each standing that is not on disk yet to its file in the quarantine folder.
func (i *Isolation) save() {
	i.changeMu.Lock()
	defer i.changeMu.Unlock()
	i.saveLocked()
}

func (i *Isolation) saveLocked() {
	for key := range i.unsaved {
		if err := i.verdicts.SaveStanding(key); err == nil {
			delete(i.unsaved, key)
		} else if i.warning.Due() {
			i.Log.Error("a replica's mark is not written yet, and a restart may forget the verdict: check the disk",
				zap.Uint64("shard", key.Shard), zap.Error(err))
		}
	}
}

// Reports returns the standings of this host's replicas, sorted, for the other hosts.
func (i *Isolation) Reports() (out []peer.StandingReport) {
	for key, s := range i.verdicts.All() {
		out = append(out, peer.StandingReport{
			Shard: key.Shard, Replica: key.Replica, Quarantined: s.Quarantined, Disputed: s.Disputed,
			Serving: uint64(s.Serving), Index: s.Index, Reason: s.Reason, Unproven: s.Unproven,
			Stranded: s.Quarantined && i.standings.Stranded(key.Shard), Heal: s.Heal && !i.cfg.ManualHeal,
		})
	}
	slices.SortFunc(out, quarantine.Compare)
	return out
}

// Run enforces the standings until ctx ends.
func (i *Isolation) Run(ctx context.Context) {
	for ticked := false; ; {
		catalogChanged := i.roster.Changed()
		i.Enforce()
		var tick <-chan time.Time
		if table := i.standings.All(); len(table) > 0 {
			tick = time.After(isolationTick)
			i.giveUpCatalogSide()
			for shard := range table {
				i.transferLead(shard)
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

// Enforce rebuilds the fleet's table of standings, and withholds or releases this host's replicas accordingly.
func (i *Isolation) Enforce() {
	i.enforceMu.Lock()
	defer i.enforceMu.Unlock()
	v, before := i.roster.Catalog(), i.standings.All()
	table := i.standings.Gather(v, i.Reports())
	i.tracker.SetStandings(table)
	i.standings.Replace(table)
	for shard := range table {
		i.enforceShard(shard)
	}
	for shard := range before {
		if table[shard] == nil {
			i.enforceShard(shard)
		}
	}
	due := i.planner.DueHeals(v)
	if !slices.Equal(due, i.due) || !maps.EqualFunc(before, table, slices.Equal) {
		i.due = due
		i.Reconcile.Notify()
	}
}

// open runs when a replica starts. It decides whether the replica begins as withheld, and then calls the function
// started. It holds the replica's enforcement lock until that function returns, so any call of Config.OnWithheld for
// this replica comes afterwards.
func (i *Isolation) open(run *engine.Replica, started func()) {
	r := enforcements.Of(run)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opened = true
	run.SetWithheld(i.standings.Withholds(run.Shard, run.ID))
	started()
}

// enforceShard withholds this host's replica of a shard, or lets it serve again, as the fleet's table of standings
// (i.standings) says. It calls Config.OnWithheld if that is a change.
func (i *Isolation) enforceShard(shard uint64) {
	run, err := i.engine.FullReplica(shard)
	if err != nil {
		return
	}
	if shard == catalog.ShardID { // The catalog has no state for the callbacks, and counts no copies.
		run.SetWithheld(i.standings.Withholds(shard, run.ID))
		return
	}
	r := enforcements.Of(run)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.opened {
		return
	}
	withheld := i.standings.Withholds(shard, run.ID)
	if run.SetWithheld(withheld) && i.cfg.OnWithheld != nil {
		run.WithState(func(reader queue.Reader) { i.cfg.OnWithheld(shard, run.ID, reader, withheld) })
	}
	i.tracker.CountCopies(run)
}

// transferLead begins to transfer the leadership away from a withheld replica. It does not wait.
func (i *Isolation) transferLead(shard uint64) {
	run, err := i.engine.FullReplica(shard)
	if err != nil || !run.Withheld() {
		return
	}
	if leader, _ := i.engine.OwnLeader(shard); leader != run.ID {
		return
	}
	to := i.transfer.Successor(run)
	if to == 0 || i.standings.Stranded(shard) || enforcements.Of(run).transferring.Swap(true) {
		return
	}
	i.Tasks.Go(func(ctx context.Context) {
		defer enforcements.Of(run).transferring.Store(false)
		if i.transfer.PauseAndTransfer(ctx, run, to, 1) == nil { // After an error, the next tick tries again.
			i.Log.Info("a replica that serves nothing has transferred its leadership", event.Is("leader-moved"),
				zap.Uint64("shard", shard), zap.Uint64("to", uint64(to)))
		}
	})
}

// sweep cleans the quarantine folder. It removes the evidence of deleted queues, and the stored standings of removed
// replicas, which an older version leaves behind.
func (i *Isolation) sweep() {
	keys, err := i.verdicts.Stored()
	for _, key := range keys {
		if !i.journal.Get(key).Removed && !i.roster.Catalog().Forgotten(key.Shard) {
			continue
		}
		err = errors.Join(err, i.Forget(key))
		if p, _ := i.roster.Catalog().Placement(key.Shard); p.Deleted {
			err = errors.Join(err, i.verdicts.RemoveEvidence(key))
		}
	}
	if err != nil && i.warning.Due() {
		i.Log.Warn("the quarantine directory is not cleaned", zap.Error(err))
	}
}
