package storage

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
	"github.com/tierq/tierq/host/internal/bootstrap"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

// One Raft log holds the votes of all replicas of a host. If the log is damaged or gone, the host gives all its
// replicas up and begins an empty log, and the fleet rebuilds them under new ids. If the other replicas of some shard
// could not rebuild this host's, the host refuses to run instead, and changes nothing.

const (
	// keepDamagedLog is how long a damaged log is kept for a bug report, unless the disk is nearly full.
	keepDamagedLog = 7 * 24 * time.Hour
)

var errLogMissing = errors.New("it has no segment")

// logRecovery decides at a start whether the host can keep its Raft log, and asks the other hosts before it gives the
// log up.
type logRecovery struct {
	*Storage
	engine *engine.Engine
	peers  *peer.Peers
	joiner *bootstrap.Joiner
}

// OpenEngine opens the engine on a Raft log that is intact, or on an empty log if the other hosts can rebuild all
// replicas. It adds the hooks that concern the disk.
func (s *Storage) OpenEngine(e *engine.Engine, hooks engine.Hooks, peers *peer.Peers, joiner *bootstrap.Joiner) error {
	hooks.SegmentBytes, hooks.OnSpace, hooks.OnDamage = s.Disk.LogBound().segmentBytes(), s.Disk.onSpace, s.suspectLog
	hooks.DiskFailed = s.crash.DiskFailed
	r := logRecovery{Storage: s, engine: e, peers: peers, joiner: joiner}
	if err := r.open(hooks); err != nil {
		return err
	}
	if log := e.RaftLog(); log != nil && s.Store != nil {
		s.Bodies = NewBodyLog(log)
		s.Store.AttachLog(s.Bodies)
	}
	return nil
}

func (r *logRecovery) open(hooks engine.Hooks) error {
	if err := r.engine.CheckFlagFiles(r.Journal.Empty()); err != nil {
		return err
	}
	if cmp.Or(r.opts.LogKind, wal.KindOwn) != wal.KindOwn {
		return r.engine.Open(hooks)
	}
	err := r.checkLog()
	if err == nil {
		err = r.engine.Open(hooks)
	}
	if errors.Is(err, errLogMissing) || errors.Is(err, wal.ErrCorrupt) {
		if err = r.giveUpLog(err); err == nil {
			err = r.engine.Open(hooks)
		}
	}
	if err != nil {
		return err
	}
	err = os.Remove(filepath.Join(r.DataDir, datadir.SuspectFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return r.Lineage.beginRun(r.engine.RaftLog())
}

// checkLog finds two faults that opening the log would miss: that the log is gone, and that a record in an older
// segment is damaged. It reads all segments only if the last process has met damage.
func (s *Storage) checkLog() error {
	found, err := wal.Exists(s.logDir())
	if err != nil {
		return err
	}
	if !found {
		return errLogMissing
	}
	if suspect, err := datadir.Exists(filepath.Join(s.DataDir, datadir.SuspectFile)); err != nil || !suspect {
		return err
	}
	report, err := wal.Verify(s.logDir())
	if err != nil || len(report.Problems) == 0 {
		return err
	}
	p := report.Problems[0]
	return &wal.CorruptionError{
		Path: p.Path, Offset: p.Offset, ShardID: p.ShardID, ReplicaID: p.ReplicaID, Reason: p.Reason,
	}
}

// suspectLog stops the host after the Raft log has found damage while the host runs. Dragonboat may panic at the same
// damage first. suspectLog leaves a file that makes the next start verify the whole log. The host ends with an error
// other than HOST_REFUSED, so that a supervisor such as systemd starts it again.
func (s *Storage) suspectLog(damage error) {
	s.suspectOnce.Do(func() {
		err := datadir.ReplaceFile(filepath.Join(s.DataDir, datadir.SuspectFile), nil)
		err = fmt.Errorf("%w: start the host again, which then checks its Raft log", errors.Join(damage, err))
		s.status.End(err, "the Raft log is damaged, this host stops", event.Is("log-failed"))
	})
}

// giveUpLog records all replicas as lost, and moves the log aside. The losses are durable first, so that after a crash
// at any step no replica starts with an empty log.
//
// Each replica whose first start is not in the journal gets a new nonce. The nonce is a random number with which the
// host asks the catalog to allow the replica's first start, and the catalog allows a repeat only for the same nonce.
// The journal may be an older copy, so the replica may in fact have run and voted. With its old nonce, it could then
// start again on an empty log.
func (r *logRecovery) giveUpLog(cause error) error {
	used := len(r.Journal.Begun()) > 0
	if err := r.mayGiveUpLog(cause, used); err != nil {
		return err
	}
	// No other process may be running under this host's id, because the new, empty log would make that process's
	// directory count as outdated.
	if used {
		if err := r.joiner.AwaitAlone(r.Tasks.Context()); err != nil {
			return err
		}
	}
	if err := r.Journal.LoseAll(); err != nil {
		return err
	}
	if err := r.Lineage.Renew(time.Now()); err != nil {
		return err
	}
	aside, err := wal.SetAside(r.logDir(), time.Now())
	if err == nil && (used || aside != "") {
		r.Log.Error("the Raft log is damaged or gone: every replica of this host is lost, "+
			"and is rebuilt from the others", event.Is("log-lost"), zap.String("kept", aside), zap.Error(cause))
	}
	return err
}

// mayGiveUpLog returns nil if the log may be given up. Otherwise it returns the error with which the start fails, and
// the log stays as it is.
func (r *logRecovery) mayGiveUpLog(cause error, used bool) error {
	refuse := func(format string, args ...any) error {
		return code.New(code.HostRefused, "the Raft log in %s is not usable (%v), and %s", r.logDir(), cause,
			fmt.Sprintf(format, args...))
	}
	if c, ok := errors.AsType[*wal.CorruptionError](cause); ok {
		if cause = c; c.Foreign {
			return refuse("may be sound: put this host's own log there, or start the version that wrote it")
		}
	}
	// Refusing to start protects the messages in the store. An empty store or a witness host has none to protect.
	hasStore, err := r.hasStates()
	if err != nil {
		return err
	}
	// An outdated store may hold the state of a shard that has left this host. A later replica of that shard would
	// start on that state.
	if why := r.Lineage.OutdatedWithoutLog(); why != "" && hasStore {
		return outdatedError(r.Env, why+"; its folder "+datadir.StoreDir+" is still there")
	}
	if shard, ok := r.irreplaceable(); ok && used && (hasStore || len(r.Cache.Others()) == 0) {
		return refuse("no other hosts can rebuild shard %d: put the log back if it was moved; otherwise save the "+
			"messages by RB-19 of the runbook", shard)
	}
	// This error is not HOST_REFUSED, because a later start may succeed.
	if shard, ok := r.unbacked(); ok && hasStore {
		return fmt.Errorf("the Raft log in %s is not usable (%v), and may have the only copy of new messages, "+
			"because no other full host of shard %d answers: start that host, or see RB-19 of the runbook",
			r.logDir(), cause, shard)
	}
	return nil
}

// mayGiveUpStore returns an error if the store is missing and a partition cannot go on without this host's replica. The
// store may still be intact: someone may have moved its folder, or its disk may not be mounted. If the fleet has other
// hosts, an operator can make the host start anyway, by moving the Raft log away too.
func (s *Storage) mayGiveUpStore(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look for the store: %w", err)
	}
	hasFiles := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() })
	shard, needed := s.irreplaceable()
	if hasFiles || !needed || shard == catalog.ShardID {
		return nil
	}
	hasLog, err := wal.Exists(s.logDir())
	if err != nil || !hasLog && len(s.Cache.Others()) > 0 {
		return err
	}
	return code.New(code.HostRefused, "the store in %s is missing, and no other hosts can rebuild shard %d: put the "+
		"store back if it was moved or is not mounted; otherwise see RB-19 of the runbook", dir, shard)
}

// unbacked returns a shard of this host whose other full voters are all on hosts that do not answer.
func (r *logRecovery) unbacked() (shard uint64, found bool) {
	answers := make(map[uint64]bool)
	backs := func(other catalog.Replica) bool {
		if other.HostID == r.HostID || !fleetview.IsFullVoter(other) {
			return false
		}
		if _, asked := answers[other.HostID]; !asked {
			ctx, cancel := context.WithTimeout(r.Tasks.Context(), fleetview.HelloTimeout)
			defer cancel()
			address, _ := r.Cache.Book().PeerAddress(other.HostID)
			_, err := r.peers.HelloAt(ctx, other.HostID, address)
			answers[other.HostID] = err == nil
		}
		return answers[other.HostID]
	}
	for _, key := range r.Journal.Begun() {
		if p, ok := r.Cache.Placement(key.Shard); ok && !p.Deleted && !slices.ContainsFunc(p.Replicas, backs) {
			shard, found = max(shard, key.Shard), true
		}
	}
	return shard, found
}

func (s *Storage) hasStates() (bool, error) {
	if s.Store == nil {
		return false, nil
	}
	shards, err := s.Store.Shards()
	return len(shards) > 0, err
}

// irreplaceable returns a shard that could not go on without this host's replica, according to the cached catalog.
func (s *Storage) irreplaceable() (shard uint64, found bool) {
	for _, key := range s.Journal.Begun() {
		if p, ok := s.Cache.Placement(key.Shard); ok && !p.Deleted && needs(p, queue.ReplicaID(key.Replica)) {
			shard, found = max(shard, key.Shard), true // The error names a queue's shard rather than the catalog.
		}
	}
	return shard, found
}

// needs reports whether a shard would lack a majority or a full voter without the given replica.
func needs(p catalog.Placement, id queue.ReplicaID) bool {
	if own, ok := p.Replica(id); !ok || own.State.Gone() {
		return false
	}
	seats := p.Seats()
	others := slices.DeleteFunc(p.Seats(), func(r catalog.Replica) bool { return r.ID == id || r.State.Gone() })
	return len(others) <= len(seats)/2 || !slices.ContainsFunc(others, fleetview.IsFullVoter)
}

// FreeDamagedLogs removes the logs that were moved aside, after keepDamagedLog or when the disk is nearly full. It
// returns when none is left.
func (s *Storage) FreeDamagedLogs(ctx context.Context) {
	var warning task.Occasionally
	asides, err := wal.Asides(s.logDir()) // Only a start moves a log aside, so the list cannot grow.
	for ; err == nil && len(asides) > 0 && ctx.Err() == nil; task.Pause(ctx, s.ReconcileInterval) {
		for dir, since := range asides {
			if time.Since(since) < keepDamagedLog && !s.Disk.IsLow() || s.awaitsRebuild() {
				continue
			}
			if err := os.RemoveAll(dir); err == nil {
				s.Log.Info("a damaged Raft log is removed", zap.String("dir", dir))
				delete(asides, dir)
			} else if warning.Due() {
				s.Log.Warn("a damaged Raft log is not removed", zap.Error(err))
			}
		}
	}
}

// awaitsRebuild reports whether a lost replica of this host may still be in its shard. The old log may then hold the
// only copy of some entries.
func (s *Storage) awaitsRebuild() bool {
	return !s.status.Ready() || slices.ContainsFunc(s.Cache.OwnPlacements(), func(p catalog.Placement) bool {
		r, _ := p.OnHost(s.HostID)
		key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
		return r.State != catalog.ReplicaRemoved && s.Journal.Get(key).Lost
	})
}
