package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/wal"
	"github.com/tierq/tierq/witness"
)

// Hooks are the callbacks through which dragonboat, the Raft log and the flow control reach the host's other parts.
type Hooks struct {
	RaftEvents   raftio.IRaftEventListener
	SystemEvents raftio.ISystemEventListener
	Transports   config.TransportFactory
	SegmentBytes int64
	IsFull       func(shard, replica uint64) bool
	Needed       func(shard uint64) int
	OnLastEntry  func(shard, replica, index, term uint64)
	OnSpace      func(wal.SpaceReport)
	OnDamage     func(error)
	// DiskFailed says that the last process was ended by an error of the disk.
	DiskFailed bool
}

// Open opens the Raft log, binds the Raft port, and creates the NodeHost. It starts no replica. After an error it may
// be called again.
func (e *Engine) Open(hooks Hooks) error {
	e.diskHasFailed = hooks.DiskFailed
	if err := CheckStraySettings("."); err != nil {
		return err
	}
	routeEngineLog()
	settings, err := ApplySoftSettings(e.opts.ManyShards)
	if err != nil {
		return err
	}
	e.Log.Debug("engine settings", zap.Any("settings", settings))
	dir := filepath.Join(e.DataDir, datadir.RaftDir)
	if former, err := AdoptHostname(dir); err != nil {
		return err
	} else if former != "" {
		e.Log.Info("the machine has another hostname, its data were adopted", zap.String("former", former))
	}
	logFailed := make(chan error, 1)
	nhc, err := e.nodeHostConfig(dir, hooks, logFailed)
	if err != nil {
		return err
	}
	if err := checkListen(nhc.GetListenAddress()); err != nil {
		return err
	}
	dropTransportGauges()
	e.sender = flow.NewSender(flow.Options{ // This must follow ApplySoftSettings, which sets engineReceiveQueue.
		Log:          e,
		IsFull:       hooks.IsFull,
		Needed:       hooks.Needed,
		Heartbeat:    time.Duration(e.HeartbeatTicks) * e.RTT,
		WindowPieces: int(engineReceiveQueue / 4),
		FarBehind:    e.opts.FarBehind,
	})
	if e.nodeHost, err = newNodeHost(nhc); err != nil && len(logFailed) > 0 {
		// Dragonboat panics when it closes a failed log, and again in its recovery, which hides the disk's error.
		// That error is only added as text, because the next start must first check how far a damage reaches.
		return fmt.Errorf("the Raft log has failed: %v; %w", <-logFailed, err)
	}
	return err
}

// nodeHostConfig returns dragonboat's settings. The log sends at most one error to logFailed.
func (e *Engine) nodeHostConfig(dir string, hooks Hooks, logFailed chan<- error) (config.NodeHostConfig, error) {
	nhc := config.NodeHostConfig{
		NodeHostID:          Target(e.HostID),
		NodeHostDir:         dir,
		RTTMillisecond:      uint64(e.RTT.Milliseconds()),
		RaftAddress:         e.opts.RaftAddr,
		ListenAddress:       e.opts.RaftListen,
		EnableMetrics:       true,
		RaftEventListener:   hooks.RaftEvents,
		SystemEventListener: hooks.SystemEvents,
		MaxSendQueueSize:    64 << 20,
		MaxReceiveQueueSize: 64 << 20,
		Expert: config.ExpertConfig{
			NodeRegistryFactory: e.registry.Factory(), TransportFactory: hooks.Transports,
		},
	}
	nhc.Expert.Engine.SnapshotShards = uint64(e.opts.StateWorkers)
	err := wal.Configure(&nhc, wal.Options{
		Dir:           filepath.Join(e.DataDir, datadir.LogDir),
		Kind:          e.opts.LogKind,
		HostID:        e.HostID,
		ExecWorkers:   e.opts.ExecWorkers,
		LowSpaceBytes: e.opts.LowSpaceBytes,
		SegmentBytes:  hooks.SegmentBytes,
		CacheBytes:    e.opts.LogCacheBytes,
		IndexBytes:    e.opts.LogIndexBytes,
		MaxIdleFiles:  e.opts.LogIdleFiles,
		OnLastEntry:   hooks.OnLastEntry,
		OnOpen:        func(l *wal.Log) { e.raftLog.Store(l) },
		OnSpace:       hooks.OnSpace,
		OnDamage:      hooks.OnDamage,
		OnFailure: func(err error) {
			e.Log.Error("the Raft log failed, this host stops", event.Is("log-failed"), zap.Error(err))
			logFailed <- err
		},
		WitnessMembership: witness.Membership,
		Logger:            e.Log.Named("wal"),
		Registerer:        e.opts.Registerer,
	})
	nhc.Expert.LogDBFactory = timedLogFactory{nhc.Expert.LogDBFactory, e.progress, e.termsSaved, e.withoutBodies}
	root, unknown := filepath.Abs(dir) // Dragonboat uses the absolute path.
	hostname, nameless := os.Hostname()
	nhc.Expert.FS = newEngineFS(root, hostname)
	return nhc, errors.Join(err, unknown, nameless)
}

// newNodeHost is dragonboat.NewNodeHost, but returns an error if that panics, or returns neither a host nor an error.
func newNodeHost(nhc config.NodeHostConfig) (nh *dragonboat.NodeHost, err error) {
	defer func() {
		if r := recover(); r != nil {
			nh, err = nil, fmt.Errorf("the Raft engine does not start on %s: %v", nhc.NodeHostDir, r)
		}
	}()
	nh, err = dragonboat.NewNodeHost(nhc)
	if err != nil {
		return nil, fmt.Errorf("the Raft engine does not start on %s: %w", nhc.NodeHostDir, err)
	}
	if nh == nil {
		return nil, fmt.Errorf("the Raft engine does not start on %s, and does not say why: see the log above",
			nhc.NodeHostDir)
	}
	return nh, nil
}

// checkListen binds an address for a moment, because the engine panics if it cannot bind the address.
func checkListen(address string) error {
	l, err := network.Listen(address)
	if err != nil {
		return BindError("Raft", address, err)
	}
	return l.Close()
}

// BindError returns the error for an address that cannot be bound, with the remedy. what names the port.
func BindError(what, address string, err error) error {
	return fmt.Errorf("the %s address %s cannot be bound: %w: stop what uses it, or configure another one", what,
		address, err)
}

// AwaitTasks waits until all of the host's tasks have returned. The caller must have stopped the task group. A task
// that starts a replica may hang if the replica's state does not open. To release such a task, AwaitTasks stops all
// running replicas again and again while it waits.
func (e *Engine) AwaitTasks() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.Tasks.Wait()
	}()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		e.replicas.Range(func(shard, v any) bool {
			// This fails if dragonboat has not started the replica yet. The loop then tries again in 50 ms.
			_ = e.nodeHost.StopReplica(shard.(uint64), uint64(v.(*Replica).ID))
			return true
		})
	}
}

// IsOpen reports whether Open has succeeded.
func (e *Engine) IsOpen() bool { return e.nodeHost != nil }

// Close waits for the calls that are inside the engine, refuses later ones, and closes the NodeHost and its log. The
// host's tasks must have ended. Call it once.
func (e *Engine) Close() {
	e.gate.close()
	if e.nodeHost != nil {
		e.nodeHost.Close()
	}
}
