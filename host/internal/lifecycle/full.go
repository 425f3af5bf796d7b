package lifecycle

import (
	"errors"
	"path/filepath"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
)

// machineOptions returns the options of a full replica's state machine, with the callbacks that report to the host.
func (r *Runner) machineOptions(run *engine.Replica) replica.Options {
	key := run.Key()
	machine := queue.Options{DedupFilterBytes: r.cfg.DedupFilterBytes, References: r.spiller.referenceOptions(run)}
	return replica.Options{
		Store:       r.store,
		Machine:     machine,
		Installer:   checkedInstaller{r.cfg.Installer, key, r.Log, r.disk, r.store, r.outbound},
		EvidenceDir: filepath.Join(r.DataDir, datadir.EvidenceDir),
		OnOpen:      func(_, _ uint64, m *queue.QueueStateMachine) { r.opened(run, m) },
		OnUpdate:    r.engine.OnUpdate,
		OnApplied:   func(_, _ uint64, a queue.Applied) { r.appliedUpdate(run, a) },
		OnInstalled: func(_, _ uint64, _ queue.Index) { r.installed(run) },
		OnCheckpoint: func(_, _, _ uint64, index queue.Index, snapshot *store.Snapshot) {
			if r.cfg.OnCheckpoint == nil {
				_ = snapshot.Close()
				return
			}
			r.cfg.OnCheckpoint(run.Shard, run.ID, index, snapshot)
		},
		OnStuck: func(shard, _ uint64, err error, evidence string) {
			var poison *queue.PoisonError
			bad := isDamage(err)
			r.failures.add(shard, &failure{
				err: err, evidence: evidence, permanent: bad || errors.As(err, &poison), damaged: bad,
				lasts: r.stillLacksRoom(key, err),
			})
		},
		OnSaveFailed: func(shard, id uint64, err error) {
			if isDamage(err) {
				r.failures.noteDamage(shard, queue.ReplicaID(id), err)
			}
			r.Log.Warn("a snapshot was not streamed, and will be asked for again", zap.Uint64("shard", shard),
				zap.Error(err))
		},
	}
}

// startFull starts a full replica of a queue's shard. The engine opens its state in another goroutine.
func (r *Runner) startFull(
	nh *dragonboat.NodeHost, members map[uint64]string, join bool, run *engine.Replica, cfg config.Config,
) error {
	cfg.SnapshotEntries = 0 // The Compactor requests every snapshot.
	create := replica.Create(r.machineOptions(run))
	if err := nh.StartOnDiskReplica(members, join, create, cfg); err != nil {
		return err
	}
	if _, ok := run.State(); !ok {
		return errors.New("its state did not open: the log says why")
	}
	return nil
}

// opened is called when the engine has opened a replica's state, before it applies any entry.
func (r *Runner) opened(run *engine.Replica, m *queue.QueueStateMachine) {
	r.engine.OnOpened(run, m)
	r.isolation.open(run, func() {
		if r.cfg.OnReplicaStarted != nil {
			run.WithState(func(reader queue.Reader) { r.cfg.OnReplicaStarted(run.Shard, run.ID, reader) })
		}
	})
}

// appliedUpdate is called by the state machine after each Update.
func (r *Runner) appliedUpdate(run *engine.Replica, a queue.Applied) {
	r.engine.OnApplied(run, a.Index)
	r.tracker.ReportOwn(run)
	r.compactor.compactByEntries(run)
	run.WithState(func(reader queue.Reader) {
		r.engine.ObserveClock(run, reader.Meta().Clock)
		if r.cfg.OnApplied != nil {
			r.cfg.OnApplied(run.Shard, a)
		}
	})
}

func (r *Runner) installed(run *engine.Replica) {
	run.WithState(func(reader queue.Reader) {
		r.engine.OnApplied(run, reader.Meta().Applied)
		r.tracker.ReportOwn(run)
		r.engine.ObserveClock(run, reader.Meta().Clock)
		if r.cfg.OnInstalled != nil {
			r.cfg.OnInstalled(run.Shard)
		}
	})
}
