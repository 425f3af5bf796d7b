package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/lineage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

// A host refuses to run if its data directory is an older copy, such as a restored disk image, because it may have
// forgotten votes. The host gives up no replica by itself: the newer directory may still exist, and may hold the only
// copy of some messages.

const (
	// lineageInterval is how often the last known positions of the other hosts' logs are saved, while they change.
	lineageInterval = 5 * time.Second
)

// Lineage detects that this data directory is an older copy. Each host remembers how far every other host's Raft log
// has got, and tells that host. A log that is behind what others have seen of it is outdated. Lineage implements
// peer.Lineage.
type Lineage struct {
	*env.Env
	*lineage.Store
	Gate *lineage.StartGate
}

// Answered handles another host's answer. The argument seen is the latest position of this host's Raft log that the
// other host knows of. Answered first checks whether the log is behind that position, which would mean that the data
// directory is outdated. Only then does it let the other host's Raft messages through l.Gate, so that no replica acts
// on them with outdated data.
func (l *Lineage) Answered(hostID uint64, seen *peerv1.Point, asked time.Time) {
	l.Compare(hostID, seen)
	l.Gate.Compared(hostID, asked)
}

func openLineage(s *env.Env, incarnation uint64, status *fleetview.Status) (*Lineage, error) {
	path := filepath.Join(s.DataDir, datadir.LineageFile)
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the lineage: %w", err)
	}
	book, err := lineage.Open(content, lineage.Options{
		Incarnation: incarnation,
		Write:       func(b []byte) error { return datadir.ReplaceFile(path, b) },
		Registered:  status.Ready,
		OnOutdated:  func(why string) { status.Refuse(outdatedError(s, why)) },
	})
	if err != nil {
		s.Log.Warn("the lineage is damaged, and is not used", zap.String("path", path), zap.Error(err))
	}
	return &Lineage{s, book, lineage.NewStartGate(s.Silence)}, nil
}

func outdatedError(e *env.Env, why string) error {
	return code.New(code.HostRefused, "data directory %s of host %d is outdated, and may have forgotten votes (%s): "+
		"if a copy of it runs as host %d, leave this process stopped; otherwise put the newest directory back, "+
		"or have the replicas rebuilt by RB-18 of the runbook", e.DataDir, e.HostID, why, e.HostID)
}

// beginRun returns an error if the other hosts' first answers show that the directory is outdated. Otherwise it records
// the start of this process. No replica may start before it has succeeded.
func (l *Lineage) beginRun(log *wal.Log) error {
	if log == nil { // Dragonboat's own logs do not number their writes.
		return nil
	}
	why, err := l.Begin(log.LastBatch, time.Now())
	if why != "" {
		return errors.Join(outdatedError(l.Env, why), err)
	}
	return err
}

// Run regularly saves what this host knows of the hosts' log positions, until ctx ends, or the directory is found
// outdated. Storage.Close saves it once more.
func (l *Lineage) Run(ctx context.Context, cache *fleetview.Cache, peers *peer.Peers) {
	var warning task.Occasionally
	ticker := time.NewTicker(lineageInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-l.News():
		}
		l.Forget(cache.Catalog().RemovedHost)
		if err := l.Save(); err != nil && warning.Due() {
			l.Log.Warn("the lineage is not saved", zap.Error(err))
		}
		if l.Outdated() != "" {
			TellRefusal(peers, outdatedError(l.Env, l.Outdated()))
			return
		}
	}
}

// close saves the known positions of the hosts' logs. If that fails, it only logs the error. A lost position merely
// means that this host may not notice an older copy of another host's directory.
func (l *Lineage) close() {
	if err := l.Save(); err != nil {
		l.Log.Warn("the lineage is not saved", zap.Error(err))
	}
}

// TellRefusal sends err to the other hosts if it is HOST_REFUSED, so that they can show an operator why this host is
// silent. peers may be nil.
func TellRefusal(peers *peer.Peers, err error) {
	if e := code.Of(err); e != nil && e.Code == code.HostRefused && peers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), fleetview.HelloTimeout)
		defer cancel()
		peers.TellRefusal(ctx, e.Text)
	}
}
