package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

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
	*lineage.Book
	door *lineage.Door
}

// Answered judges first, so that the door opens only behind a verdict.
func (a ancestry) Answered(hostID uint64, seen *peerv1.Point, asked time.Time) {
	a.Compare(hostID, seen)
	a.door.Compared(hostID, asked)
}

func (h *RaftHost) openLineage() error {
	path := filepath.Join(h.cfg.DataDir, datadir.LineageFile)
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the lineage: %w", err)
	}
	book, err := lineage.Open(content, lineage.Options{
		Incarnation: h.identity.Incarnation(),
		Write:       func(b []byte) error { return datadir.ReplaceFile(path, b) },
		Registered:  func() bool { return isClosed(h.ready) },
		OnOutdated:  func(why string) { h.refuse(h.outdatedError(why)) },
	})
	if err != nil {
		h.log.Warn("the lineage is damaged, and is not used", zap.String("path", path), zap.Error(err))
	}
	h.lineage = ancestry{book, lineage.NewDoor(h.cfg.Silence)}
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (h *RaftHost) outdatedError(why string) error {
	return code.New(code.HostRefused, "data directory %s of host %d is outdated, and may have forgotten votes (%s): "+
		"if a copy of it runs as host %d, leave this process stopped; otherwise put the newest directory back, "+
		"or have the replicas rebuilt by RB-18 of the runbook", h.cfg.DataDir, h.cfg.HostID, why, h.cfg.HostID)
}

// beginRun judges the directory by the hellos of the start, and records the run. No replica may start before.
func (h *RaftHost) beginRun() error {
	l := h.raftLog.Load()
	if l == nil { // The logs for comparison do not number their writes.
		return nil
	}
	why, err := h.lineage.Begin(l.LastBatch, time.Now())
	if why != "" {
		return errors.Join(h.outdatedError(why), err)
	}
	return err
}

// keepLineage saves the lineage until ctx ends. Close saves it once more.
func (h *RaftHost) keepLineage(ctx context.Context) {
	var warning task.Occasionally
	ticker := time.NewTicker(lineageInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-h.lineage.News():
		}
		h.lineage.Forget(h.Catalog().RemovedHost)
		if err := h.lineage.Save(); err != nil && warning.Due() {
			h.log.Warn("the lineage is not saved", zap.Error(err))
		}
		if h.lineage.Outdated() != "" {
			h.tellRefusal(h.outdatedError(h.lineage.Outdated()))
			return
		}
	}
}

// closeLineage does not fail a stop: a lost point only means that an older copy may go unnoticed here.
func (h *RaftHost) closeLineage() {
	if h.lineage.Book == nil {
		return
	}
	if err := h.lineage.Save(); err != nil {
		h.log.Warn("the lineage is not saved", zap.Error(err))
	}
}

// tellRefusal lets the other hosts show an operator why this host is silent, if err is a refusal.
func (h *RaftHost) tellRefusal(err error) {
	if e := code.Of(err); e != nil && e.Code == code.HostRefused && h.peers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), helloTimeout)
		defer cancel()
		h.peers.TellRefusal(ctx, e.Text)
	}
}

// speaksFor keeps a directory from claiming, giving up or removing a replica that it has no record of, until the
// catalog has accepted the directory. An empty disk under a known id would otherwise lose the right directory's
// replicas before it is refused.
func (h *RaftHost) speaksFor(key replicaKey) error {
	if isClosed(h.ready) || h.identity.Fleet() == "" || h.journal.Get(key) != (datadir.ReplicaRecord{}) {
		return nil
	}
	return code.New(code.Unavailable, "%s", h.notReady())
}

// admitBatch waits until the sender has had the chance to find this directory outdated, and says whether the engine
// may get the batch.
func (h *RaftHost) admitBatch(batch raftpb.MessageBatch) bool {
	from, err := ParseTarget(batch.SourceAddress)
	isPulse := len(batch.Requests) == 1 && batch.Requests[0].Type == raftpb.Ping
	for err == nil && !h.lineage.door.Knock(from, time.Now()) && !isPulse && h.identity.Fleet() != "" && !h.tasks.Stopped() {
		task.Pause(h.tasks.Context(), knockPause)
	}
	return h.lineage.Outdated() == ""
}

// fitsLog is false for a heartbeat that commits beyond the replica's log, at which the engine would panic. A leader
// commits only up to what this replica has acknowledged, and a committed entry is never replaced. So the log has lost
// entries. The engine limits the commit of every other message by itself.
func (h *RaftHost) fitsLog(m *raftpb.Message) bool {
	l := h.raftLog.Load()
	if m.Type != raftpb.Heartbeat || m.Commit == 0 || l == nil {
		return true
	}
	if v, ok := h.replicas.Load(m.ShardID); ok {
		if run := v.(*running); uint64(run.id) == m.To && m.Commit <= run.applied.Load() {
			return true // without the log's lock
		}
	}
	marks, known := l.Marks(m.ShardID, m.To)
	last := max(marks.Last, marks.SnapshotIndex)
	if m.Commit <= last {
		return true
	}
	if rec := h.journal.Get(replicaKey{Shard: m.ShardID, Replica: m.To}); known && !rec.Lost && !rec.Removing {
		h.lineage.Condemn(fmt.Sprintf("its replica of shard %d has acknowledged entry %d, and its log ends at %d",
			m.ShardID, m.Commit, last))
	}
	return false
}
