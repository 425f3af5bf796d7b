package host

import (
	"errors"
	"fmt"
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

// engineHooks are what the engine and its log ask and tell the other parts.
type engineHooks struct {
	raftEvents   raftio.IRaftEventListener
	systemEvents raftio.ISystemEventListener
	transports   config.TransportFactory
	segmentBytes int64
	isFull       func(shard, replica uint64) bool
	needed       func(shard uint64) int
	onLastEntry  func(shard, replica, index, term uint64)
	onSpace      func(wal.SpaceReport)
	onDamage     func(error)
}

// open makes the NodeHost.
func (e *engine) open(hooks engineHooks) error {
	if err := CheckStraySettings("."); err != nil {
		return err
	}
	routeEngineLog()
	settings, err := ApplySoftSettings(e.cfg.ManyShards)
	if err != nil {
		return err
	}
	e.log.Debug("engine settings", zap.Any("settings", settings))
	dir := filepath.Join(e.cfg.DataDir, datadir.RaftDir)
	if former, err := AdoptHostname(dir); err != nil {
		return err
	} else if former != "" {
		e.log.Info("the machine has another hostname, its data were adopted", zap.String("former", former))
	}
	nhc, err := e.nodeHostConfig(dir, hooks)
	if err != nil {
		return err
	}
	if err := checkListen(nhc.GetListenAddress()); err != nil {
		return err
	}
	dropTransportGauges()
	e.sender = flow.NewSender(flow.Options{ // after the engine's settings are applied
		Log:          e,
		IsFull:       hooks.isFull,
		Needed:       hooks.needed,
		Heartbeat:    time.Duration(e.cfg.HeartbeatTicks) * e.cfg.RTT,
		WindowPieces: int(engineReceiveQueue / 4),
		FarBehind:    e.cfg.farBehind(),
	})
	e.nodeHost, err = newNodeHost(nhc)
	return err
}

func (e *engine) nodeHostConfig(dir string, hooks engineHooks) (config.NodeHostConfig, error) {
	self, _ := e.cfg.self()
	nhc := config.NodeHostConfig{
		NodeHostID:          Target(e.cfg.HostID),
		NodeHostDir:         dir,
		RTTMillisecond:      uint64(e.cfg.RTT.Milliseconds()),
		RaftAddress:         self.RaftAddr,
		ListenAddress:       e.cfg.RaftListen,
		EnableMetrics:       true,
		RaftEventListener:   hooks.raftEvents,
		SystemEventListener: hooks.systemEvents,
		MaxSendQueueSize:    64 << 20,
		MaxReceiveQueueSize: 64 << 20,
		Expert: config.ExpertConfig{
			NodeRegistryFactory: e.registry.Factory(), TransportFactory: hooks.transports,
		},
	}
	nhc.Expert.Engine.SnapshotShards = uint64(e.cfg.Memory.StateWorkers)
	err := wal.Configure(&nhc, wal.Options{
		Dir:           e.cfg.logDir(),
		Kind:          e.cfg.LogKind,
		HostID:        e.cfg.HostID,
		ExecWorkers:   e.cfg.ExecWorkers,
		LowSpaceBytes: e.cfg.LowSpaceBytes,
		SegmentBytes:  hooks.segmentBytes,
		CacheBytes:    e.cfg.Memory.LogCacheBytes,
		IndexBytes:    e.cfg.Memory.LogIndexBytes,
		MaxIdleFiles:  e.cfg.LogIdleFiles,
		OnLastEntry:   hooks.onLastEntry,
		OnOpen:        func(l *wal.Log) { e.raftLog.Store(l) },
		OnSpace:       hooks.onSpace,
		OnDamage:      hooks.onDamage,
		OnFailure: func(err error) {
			e.log.Error("the Raft log failed, this host stops", event.Is("log-failed"), zap.Error(err))
		},
		WitnessMembership: witness.Membership,
		Logger:            e.log.Named("wal"),
		Registerer:        e.cfg.Registerer,
	})
	nhc.Expert.LogDBFactory = steppedLogs{nhc.Expert.LogDBFactory, e.steps, e.termsSaved, e.withoutBodies}
	root, unknown := filepath.Abs(dir) // as the engine spells it
	nhc.Expert.FS = newEngineFS(root)
	return nhc, errors.Join(err, unknown)
}

// newNodeHost returns an error where the engine panics, or returns neither a host nor an error.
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
		return inUse("Raft", address, err)
	}
	return l.Close()
}

func inUse(what, address string, err error) error {
	return fmt.Errorf("the %s address %s cannot be bound: %w: stop what uses it, or configure another one", what,
		address, err)
}

// awaitTasks waits for the background work. A start may wait for a state that does not open, so the replicas are
// stopped meanwhile.
func (e *engine) awaitTasks() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.tasks.Wait()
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
			// A replica that the engine does not have yet is stopped at the next tick.
			_ = e.nodeHost.StopReplica(shard.(uint64), uint64(v.(*running).id))
			return true
		})
	}
}
