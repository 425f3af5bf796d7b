package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

// One Raft log holds the votes of all replicas of a host. If the log is damaged or gone, the host gives all of them up
// and begins an empty log, and the fleet rebuilds them under new ids. The host refuses to run instead, and changes
// nothing, if the other replicas of a shard could not rebuild it.

const (
	// keepDamagedLog is how long a damaged log is kept for a bug report, unless the disk is nearly full.
	keepDamagedLog = 7 * 24 * time.Hour
)

var errLogMissing = errors.New("it has no segment")

func (h *RaftHost) logDir() string { return filepath.Join(h.cfg.DataDir, datadir.LogDir) }

// openLog opens the engine on a log that is sound, or on an empty log.
func (h *RaftHost) openLog() error {
	if cmp.Or(h.cfg.LogKind, wal.KindOwn) != wal.KindOwn {
		return h.openEngine()
	}
	err := h.checkLog()
	if err == nil {
		err = h.openEngine()
	}
	if errors.Is(err, errLogMissing) || errors.Is(err, wal.ErrCorrupt) {
		if err = h.giveUpLog(err); err == nil {
			err = h.openEngine()
		}
	}
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(h.cfg.DataDir, datadir.SuspectFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return h.beginRun()
}

// checkLog finds what opening the log does not: that there is none, or that a record in an older segment is damaged.
func (h *RaftHost) checkLog() error {
	found, err := wal.Exists(h.logDir())
	if err != nil {
		return err
	}
	if !found {
		return errLogMissing
	}
	if suspect, err := datadir.Exists(filepath.Join(h.cfg.DataDir, datadir.SuspectFile)); err != nil || !suspect {
		return err
	}
	report, err := wal.Verify(h.logDir())
	if err != nil || len(report.Problems) == 0 {
		return err
	}
	p := report.Problems[0]
	return &wal.CorruptionError{
		Path: p.Path, Offset: p.Offset, ShardID: p.ShardID, ReplicaID: p.ReplicaID, Reason: p.Reason,
	}
}

// suspectLog ends a host whose running log has met damage, unless the engine's panic is faster. The error is no
// refusal, so a supervisor starts the host again.
func (h *RaftHost) suspectLog(damage error) {
	h.suspectOnce.Do(func() {
		err := datadir.ReplaceFile(filepath.Join(h.cfg.DataDir, datadir.SuspectFile), nil)
		h.refuseOne.Do(func() {
			h.refusal = fmt.Errorf("%w: start the host again, which then checks its Raft log", errors.Join(damage, err))
			h.log.Error("the Raft log is damaged, this host stops", event.Is("log-failed"), zap.Error(h.refusal))
			close(h.refused)
		})
	})
}

// giveUpLog makes way for an empty log. The losses are durable first, so a crash at any step starts no replica empty.
func (h *RaftHost) giveUpLog(cause error) error {
	used := len(h.journal.Begun()) > 0
	if err := h.mayGiveUpLog(cause, used); err != nil {
		return err
	}
	if used && h.identity.Fleet() != "" { // An empty log outdates every other process of this host.
		if err := h.awaitAlone(); err != nil {
			return err
		}
	}
	if err := h.journal.LoseAll(); err != nil {
		return err
	}
	if err := h.lineage.Renew(time.Now()); err != nil {
		return err
	}
	aside, err := wal.SetAside(h.logDir(), time.Now())
	if err == nil && (used || aside != "") {
		h.log.Error("the Raft log is damaged or gone: every replica of this host is lost, and is rebuilt from the others",
			event.Is("log-lost"), zap.String("kept", aside), zap.Error(cause))
	}
	return err
}

// mayGiveUpLog returns the refusal with which the host leaves its log as it is.
func (h *RaftHost) mayGiveUpLog(cause error, used bool) error {
	refuse := func(format string, args ...any) error {
		return code.New(code.HostRefused, "the Raft log in %s is not usable (%v), and %s", h.logDir(), cause,
			fmt.Sprintf(format, args...))
	}
	if c, ok := errors.AsType[*wal.CorruptionError](cause); ok {
		if cause = c; c.Foreign {
			return refuse("may be sound: put this host's own log there, or start the version that wrote it")
		}
	}
	// Without a store, or on a witness, nothing is left that a refusal could save.
	hasStore, err := h.hasStates()
	if err != nil {
		return err
	}
	// An outdated store may hold shards that have left this host, whose next replica here would find that state.
	if why := h.lineage.OutdatedWithoutLog(); why != "" && hasStore {
		return h.outdatedError(why + "; its folder " + datadir.StoreDir + " is still there")
	}
	if shard, ok := h.irreplaceable(); ok && used && (hasStore || len(h.book.others(h.cfg.HostID)) == 0) {
		return refuse("no other hosts can rebuild shard %d: put the log back if it was moved; otherwise save the "+
			"messages by RB-19 of the runbook", shard)
	}
	if shard, ok := h.unbacked(); ok && hasStore { // no refusal: a later start may succeed
		return fmt.Errorf("the Raft log in %s is not usable (%v), and may have the only copy of new messages, because no "+
			"other full host of shard %d answers: start that host, or see RB-19 of the runbook", h.logDir(), cause, shard)
	}
	return nil
}

// mayGiveUpStore refuses a start without a store while a partition needs this host's replica, because the folder may
// only be moved or not mounted. The operator of a fleet gives the replicas up by moving the log away too.
func (h *RaftHost) mayGiveUpStore(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look for the store: %w", err)
	}
	hasFiles := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() })
	shard, needed := h.irreplaceable()
	if hasFiles || !needed || shard == catalog.ShardID {
		return nil
	}
	hasLog, err := wal.Exists(h.logDir())
	if err != nil || !hasLog && len(h.book.others(h.cfg.HostID)) > 0 {
		return err
	}
	return code.New(code.HostRefused, "the store in %s is missing, and no other hosts can rebuild shard %d: put the "+
		"store back if it was moved or is not mounted; otherwise see RB-19 of the runbook", dir, shard)
}

// unbacked returns a shard of this host whose other full voters are all on hosts that do not answer.
func (h *RaftHost) unbacked() (shard uint64, found bool) {
	answers := make(map[uint64]bool)
	backs := func(r catalog.Replica) bool {
		if r.HostID == h.cfg.HostID || !isFullVoter(r) {
			return false
		}
		if _, asked := answers[r.HostID]; !asked {
			ctx, cancel := context.WithTimeout(h.tasks.Context(), helloTimeout)
			defer cancel()
			address, _ := h.book.peer(r.HostID)
			_, err := h.peers.HelloAt(ctx, r.HostID, address)
			answers[r.HostID] = err == nil
		}
		return answers[r.HostID]
	}
	for _, key := range h.journal.Begun() {
		if p, ok := h.placement(key.Shard); ok && !p.Deleted && !slices.ContainsFunc(p.Replicas, backs) {
			shard, found = max(shard, key.Shard), true
		}
	}
	return shard, found
}

func isFullVoter(r catalog.Replica) bool {
	return r.Birth != catalog.BirthWitness && r.Votes() && !r.State.Gone()
}

func (h *RaftHost) hasStates() (bool, error) {
	if h.states == nil {
		return false, nil
	}
	shards, err := h.states.store.Shards()
	return len(shards) > 0, err
}

// irreplaceable returns a shard that could not go on without this host's replica, as the catalog was last seen.
func (h *RaftHost) irreplaceable() (shard uint64, found bool) {
	for _, key := range h.journal.Begun() {
		if p, ok := h.placement(key.Shard); ok && !p.Deleted && needs(p, queue.ReplicaID(key.Replica)) {
			shard, found = max(shard, key.Shard), true // a queue's shard rather than the catalog
		}
	}
	return shard, found
}

// needs says whether the other replicas of a shard lack a majority or a full voter.
func needs(p catalog.Placement, id queue.ReplicaID) bool {
	if own, ok := p.Replica(id); !ok || own.State.Gone() {
		return false
	}
	seats := p.Seats()
	others := slices.DeleteFunc(p.Seats(), func(r catalog.Replica) bool { return r.ID == id || r.State.Gone() })
	return len(others) <= len(seats)/2 || !slices.ContainsFunc(others, isFullVoter)
}

// freeDamagedLogs removes the logs that were set aside, in their time.
func (h *RaftHost) freeDamagedLogs(ctx context.Context) {
	var warning task.Occasionally
	asides, err := wal.Asides(h.logDir()) // Only a start makes more.
	for ; err == nil && len(asides) > 0 && ctx.Err() == nil; task.Pause(ctx, h.cfg.ReconcileInterval) {
		for dir, since := range asides {
			if time.Since(since) < keepDamagedLog && !h.lowSpace.Load() || h.awaitsRebuild() {
				continue
			}
			if err := os.RemoveAll(dir); err == nil {
				h.log.Info("a damaged Raft log is removed", zap.String("dir", dir))
				delete(asides, dir)
			} else if warning.Due() {
				h.log.Warn("a damaged Raft log is not removed", zap.Error(err))
			}
		}
	}
}

// awaitsRebuild says whether a lost replica of this host may still be in its shard. The old log may then hold the only
// copy of some entries.
func (h *RaftHost) awaitsRebuild() bool {
	return !isClosed(h.ready) || slices.ContainsFunc(h.ownPlacements(), func(p catalog.Placement) bool {
		r, _ := p.OnHost(h.cfg.HostID)
		return r.State != catalog.ReplicaRemoved && h.journal.Get(replicaKey{Shard: p.Shard, Replica: uint64(r.ID)}).Lost
	})
}
