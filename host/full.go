package host

import (
	"errors"
	"path/filepath"

	"github.com/lni/dragonboat/v4/config"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
)

// machineOptions says what a replica's state machine tells the host.
func (r *runner) machineOptions(run *running) replica.Options {
	key := replicaKey{Shard: run.shard, Replica: uint64(run.id)}
	return replica.Options{
		Store:       r.states.store,
		Machine:     queue.Options{DedupFilterBytes: r.cfg.Memory.DedupFilterBytes},
		Installer:   fittingInstaller{r.cfg.Installer, key, r.log, r.disk, r.states.store, r.outbound},
		EvidenceDir: filepath.Join(r.cfg.DataDir, datadir.EvidenceDir),
		OnOpen:      func(_, _ uint64, m *queue.QueueStateMachine) { r.opened(run, m) },
		OnUpdate:    r.engine.steps.update,
		OnApplied:   func(_, _ uint64, a queue.Applied) { r.appliedUpdate(run, a) },
		OnInstalled: func(_, _ uint64, _ queue.Index) { r.installed(run) },
		OnCheckpoint: func(_, _, _ uint64, index queue.Index, snapshot *store.Snapshot) {
			if r.cfg.OnCheckpoint == nil {
				_ = snapshot.Close()
				return
			}
			r.cfg.OnCheckpoint(run.shard, run.id, index, snapshot)
		},
		OnStuck: func(shard, _ uint64, err error, evidence string) {
			var poison *queue.PoisonError
			bad := isDamage(err)
			r.troubles.stuck(shard, &trouble{
				err: err, evidence: evidence, forGood: bad || errors.As(err, &poison), damaged: bad,
				lasts: r.stillLacksRoom(key, err),
			})
		},
		OnSaveFailed: func(shard, id uint64, err error) {
			if isDamage(err) {
				r.troubles.noteDamage(shard, queue.ReplicaID(id), err)
			}
			r.log.Warn("a snapshot was not streamed, and will be asked for again", zap.Uint64("shard", shard),
				zap.Error(err))
		},
	}
}

// startFull starts a full replica of a queue's shard. The engine opens its state in another goroutine.
func (r *runner) startFull(members map[uint64]string, join bool, run *running, cfg config.Config) error {
	cfg.SnapshotEntries = 0 // the host asks for every cut (logcut.go)
	create := replica.Create(r.machineOptions(run))
	if err := r.engine.nodeHost.StartOnDiskReplica(members, join, create, cfg); err != nil {
		return err
	}
	if _, ok := run.state.get(); !ok {
		return errors.New("its state did not open: the log says why")
	}
	return nil
}

// opened is called by the engine before the first Update.
func (r *runner) opened(run *running, m *queue.QueueStateMachine) {
	meta := m.Meta()
	run.clock.observe(meta.Clock, r.engine.clock.Boot())
	run.applied.Store(uint64(meta.Applied))
	run.opened.Store(uint64(meta.Applied))
	run.state.open(m)
	r.isolation.open(run, func() {
		if r.cfg.OnReplicaStarted != nil {
			run.state.call(func(reader queue.Reader) { r.cfg.OnReplicaStarted(run.shard, run.id, reader) })
		}
	})
}

// appliedUpdate is called by the state machine after each Update.
func (r *runner) appliedUpdate(run *running, a queue.Applied) {
	run.applied.Store(uint64(a.Index))
	r.engine.backlogs.Applied(&run.intake.backlog, uint64(a.Index))
	run.idle.applied.Store(int64(r.tasks.Uptime()))
	r.copies.reportOwn(run)
	r.cutter.cutLog(run)
	run.state.call(func(reader queue.Reader) {
		run.clock.observe(reader.Meta().Clock, r.engine.clock.Boot())
		if r.cfg.OnApplied != nil {
			r.cfg.OnApplied(run.shard, a)
		}
	})
}

func (r *runner) installed(run *running) {
	run.state.call(func(reader queue.Reader) {
		run.applied.Store(uint64(reader.Meta().Applied))
		r.engine.backlogs.Applied(&run.intake.backlog, run.applied.Load())
		run.idle.applied.Store(int64(r.tasks.Uptime()))
		r.copies.reportOwn(run)
		run.clock.observe(reader.Meta().Clock, r.engine.clock.Boot())
		if r.cfg.OnInstalled != nil {
			r.cfg.OnInstalled(run.shard)
		}
	})
}
