package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/wal"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/lineage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/queue/code"
)

// A host whose data directory is an older copy refuses to run (host/DESIGN.md#identity). The host gives up no
// replica by itself, because the newer directory may still exist, and may hold the only copy of some messages.

const (
	// lineageInterval is how often the points of the other hosts are saved while they move.
	lineageInterval = 5 * time.Second
	// knockPause is how often a message that waits at the door asks again.
	knockPause = 5 * time.Millisecond
)

// ancestry implements peer.Lineage.
type ancestry struct {
	service
	*lineage.Store
	door *lineage.StartGate
}

// Answered judges first, so that the door opens only behind a verdict.
func (a *ancestry) Answered(hostID uint64, seen *peerv1.Point, asked time.Time) {
	a.Compare(hostID, seen)
	a.door.Compared(hostID, asked)
}

func openAncestry(s service, incarnation uint64, status *fleetview.Status) (*ancestry, error) {
	path := filepath.Join(s.cfg.DataDir, datadir.LineageFile)
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the lineage: %w", err)
	}
	book, err := lineage.Open(content, lineage.Options{
		Incarnation: incarnation,
		Write:       func(b []byte) error { return datadir.ReplaceFile(path, b) },
		Registered:  status.Ready,
		OnOutdated:  func(why string) { status.Refuse(outdatedError(s.cfg, why)) },
	})
	if err != nil {
		s.log.Warn("the lineage is damaged, and is not used", zap.String("path", path), zap.Error(err))
	}
	return &ancestry{s, book, lineage.NewStartGate(s.cfg.Silence)}, nil
}

func outdatedError(cfg *Config, why string) error {
	return code.New(code.HostRefused, "data directory %s of host %d is outdated, and may have forgotten votes (%s): "+
		"if a copy of it runs as host %d, leave this process stopped; otherwise put the newest directory back, "+
		"or have the replicas rebuilt by RB-18 of the runbook", cfg.DataDir, cfg.HostID, why, cfg.HostID)
}

// beginRun judges the directory by the hellos of the start, and records the run. No replica may start before.
func (a *ancestry) beginRun(l *wal.Log) error {
	if l == nil { // The logs for comparison do not number their writes.
		return nil
	}
	why, err := a.Begin(l.LastBatch, time.Now())
	if why != "" {
		return errors.Join(outdatedError(a.cfg, why), err)
	}
	return err
}

// keep saves the lineage until ctx ends. Close saves it once more.
func (a *ancestry) keep(ctx context.Context, cache *fleetview.Cache, peers *peer.Peers) {
	var warning task.Occasionally
	ticker := time.NewTicker(lineageInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-a.News():
		}
		a.Forget(cache.Catalog().RemovedHost)
		if err := a.Save(); err != nil && warning.Due() {
			a.log.Warn("the lineage is not saved", zap.Error(err))
		}
		if a.Outdated() != "" {
			tellRefusal(peers, outdatedError(a.cfg, a.Outdated()))
			return
		}
	}
}

// close does not fail a stop: a lost point only means that an older copy may go unnoticed here.
func (a *ancestry) close() {
	if err := a.Save(); err != nil {
		a.log.Warn("the lineage is not saved", zap.Error(err))
	}
}

// tellRefusal lets the other hosts show an operator why this host is silent, if err is a refusal.
func tellRefusal(peers *peer.Peers, err error) {
	if e := code.Of(err); e != nil && e.Code == code.HostRefused && peers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), fleetview.HelloTimeout)
		defer cancel()
		peers.TellRefusal(ctx, e.Text)
	}
}

// admitBatch waits until the sender has had the chance to find this directory outdated, and says whether the engine
// may get the batch.
func (t *transports) admitBatch(batch raftpb.MessageBatch) bool {
	from, err := ParseTarget(batch.SourceAddress)
	isPulse := len(batch.Requests) == 1 && batch.Requests[0].Type == raftpb.Ping
	for err == nil && !t.lineage.door.Admits(from, time.Now()) && !isPulse && t.roster.FleetName() != "" &&
		!t.tasks.Stopped() {
		task.Pause(t.tasks.Context(), knockPause)
	}
	return t.lineage.Outdated() == ""
}

// fitsLog is false for a heartbeat that commits beyond the replica's log, at which the engine would panic. A leader
// commits only up to what this replica has acknowledged, and a committed entry is never replaced. So the log has lost
// entries. The engine limits the commit of every other message by itself.
func (t *transports) fitsLog(m *raftpb.Message) bool {
	l := t.engine.raftLog.Load()
	if m.Type != raftpb.Heartbeat || m.Commit == 0 || l == nil {
		return true
	}
	if v, ok := t.engine.replicas.Load(m.ShardID); ok {
		if run := v.(*running); uint64(run.id) == m.To && m.Commit <= run.applied.Load() {
			return true // without the log's lock
		}
	}
	marks, known := l.Marks(m.ShardID, m.To)
	last := max(marks.Last, marks.SnapshotIndex)
	if m.Commit <= last {
		return true
	}
	if rec := t.journal.Get(replicaKey{Shard: m.ShardID, Replica: m.To}); known && !rec.Lost && !rec.Removing {
		t.lineage.Condemn(fmt.Sprintf("its replica of shard %d has acknowledged entry %d, and its log ends at %d",
			m.ShardID, m.Commit, last))
	}
	return false
}
